package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
)

func findingIDs(fs []Finding, match func(Finding) bool) []string {
	out := []string{}
	for _, f := range fs {
		if match(f) {
			out = append(out, f.ID)
		}
	}
	return out
}

func anyFinding(Finding) bool { return true }

func TestHealthyClusterHasNoWarnings(t *testing.T) {
	r := Evaluate(healthyCluster())
	if diff := cmp.Diff([]string{"backups"}, findingIDs(r.Findings, anyFinding)); diff != "" {
		t.Errorf("findings about a healthy cluster (-want +got):\n%s\n%+v", diff, r.Findings)
	}
	if r.Worst.ExitCode() != 0 || len(r.Passed) != len(Checks())-1 {
		t.Errorf("exit status %d, %d checks of %d passed", r.Worst.ExitCode(), len(r.Passed), len(Checks()))
	}
}

func TestUnreadSourcePassesNoCheck(t *testing.T) {
	for _, src := range sources {
		o := healthyCluster()
		o.Nodes["n2"].Unread[src.name] = "permission denied"
		r := Evaluate(o)
		found := findingIDs(r.Findings, func(f Finding) bool { return f.ID == checkUnread && f.Severity == Unknown })
		if len(found) != 1 || r.Worst.ExitCode() != 3 {
			t.Errorf("%s: %+v", src.name, r.Findings)
			continue
		}
		text, skipped := r.Findings[0].Found, r.Findings[0].NotMade
		label := strings.ReplaceAll(src.name, srcRepository, "the backup repository")
		if !strings.Contains(text, "cannot be read: "+label+" (permission denied)") {
			t.Errorf("%s: %q", src.name, text)
		}
		for _, c := range Checks() {
			if !slices.Contains(c.needs, src.name) || slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.ID == c.ID }) {
				continue
			}
			if slices.ContainsFunc(r.Passed, func(p Passed) bool { return p.ID == c.ID }) || !slices.Contains(skipped, c.ID) {
				t.Errorf("%s counts as passed without %s, or is not named in %v", c.ID, src.name, skipped)
			}
		}
	}
}

func TestRootCauseHidesConsequences(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Observation)
		want   []string
	}{
		"the replica's host is lost": {func(o *Observation) {
			o.makeUnreachable("n2", false)
			o.Status.Conditions = api.Conditions{api.CodeCommitsAtRisk.New("n1 alone", "")}
			o.Nodes["n1"].Postgres.Slots = []Slot{{Name: "n2", Retained: 2 * gib}}
		}, []string{checkMembers}},
		"this host's daemon is down": {func(o *Observation) {
			o.Down = &DaemonFailure{Message: "stopped", Command: startCommand}
			delete(o.Nodes, "n2")
			delete(o.Nodes, "w")
			for _, s := range []string{srcPgha, srcFirewall, srcSettings} {
				o.Nodes["n1"].Unread[s] = errDaemonDown.Error()
			}
		}, []string{checkDaemon}},
		"a host is overloaded": {func(o *Observation) {
			f := o.Nodes["n2"]
			f.Kernel.Load, f.WAL.Typical = 40, time.Second
			for _, s := range []string{srcPgha, srcPostgres, srcSettings, srcProxy} {
				f.Unread[s] = "no answer in time"
			}
			f.Disks[0].Free, f.Unit.State.NeedReload = 9*gib, true
		}, []string{checkLoad, checkDisk, "unit-changes"}},
		"PostgreSQL does not start": {func(o *Observation) {
			f := o.Nodes["n2"]
			f.Pgha.Report.Postgres = api.PostgresReport{State: "start failed"}
			f.Unread[srcPostgres], f.Unread[srcSettings] = "connection refused", "connection refused"
			o.Status.Members[1].Postgres = ""
			o.Status.Conditions = api.Conditions{api.CodeCommitsAtRisk.New("n1 alone", ""), api.CodePostgresStopped.New("", "").On("n2")}
		}, []string{checkPostgres}},
	} {
		o := healthyCluster()
		c.change(o)
		r := Evaluate(o)
		got := findingIDs(r.Findings, func(f Finding) bool { return f.Follows == "" && f.Severity >= Warning })
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		if len(r.Findings) < len(c.want)+1 {
			t.Errorf("%s: the others are lost: %+v", name, r.Findings)
		}
	}
}

func TestUnreachableMembersWithoutQuorum(t *testing.T) {
	o := healthyCluster()
	o.makeUnreachable("w", false)
	o.makeUnreachable("n2", false)
	o.Status.Conditions = append(o.Status.Conditions, api.CodeQuorumLost.New("no quorum", ""))
	if got := decideMembers(o).command; got != o.Status.Next.String() {
		t.Errorf("the remedy is %q", got)
	}
}

func TestExitCode(t *testing.T) {
	for s, want := range map[Severity]int{OK: 0, Note: 0, Warning: 1, Critical: 2, Unknown: 3} {
		if got := s.ExitCode(); got != want {
			t.Errorf("%s ends with %d, want %d", s, got, want)
		}
		var decoded Severity
		text, err := s.MarshalText()
		if err == nil {
			err = decoded.UnmarshalText(text)
		}
		if err != nil || decoded != s {
			t.Errorf("%s comes back as %s: %v", s, decoded, err)
		}
	}
	if new(Severity).UnmarshalText([]byte("awful")) == nil {
		t.Error("an unknown severity is read")
	}
}

func TestPrint(t *testing.T) {
	o := healthyCluster()
	for _, f := range o.Nodes {
		f.Disks[0].Free = gib
	}
	o.Nodes["n2"].Unit.State.UnitFileState = "disabled"
	o.Nodes["n1"].Kernel.RebootRequired = true
	o.makeUnreachable("w", false)
	var b strings.Builder
	Print(&b, Evaluate(o), false)
	const want = `Found 2 critical problems and 1 warning. %d checks passed.

CRITICAL: w is unreachable: its host or network is down [members]
     While a node is down or cut off, the cluster may not survive another failure.
  -> start the host w
CRITICAL: n1 and n2: the disk of PostgreSQL, pgha, logs (/var/lib/pgha) has 1.0 GB left of 100.0 GB [disk-space]
     PostgreSQL stops when its disk is full, and etcd does too.
  -> on n1 and n2: du -axh --max-depth=2 /var/lib/pgha | sort -h | tail
WARNING: n2: pgha does not start at boot: its unit is disabled [unit]
     A node that does not start at boot is missing after the next power cut.
  -> on n2: systemctl enable pgha
note: there are no backups: backups are off, and WAL is not archived [backups]
note: n1: an update requires a reboot [reboot]
1 more finding follows from these (--all)
More about a finding: pgha doctor explain ID
`
	if diff := cmp.Diff(fmt.Sprintf(want, len(Checks())-6), b.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	b.Reset()
	Print(&b, Evaluate(o), true)
	for _, s := range []string{"(follows from: members)", "passed  gate ", "NOTE: n1: an update"} {
		if !strings.Contains(b.String(), s) {
			t.Errorf("with everything there is no %q:\n%s", s, b.String())
		}
	}
}

// User-chosen names must not inject terminal escapes or lines.
func TestPrintRemovesControlCharacters(t *testing.T) {
	var b strings.Builder
	const name = "a\n  -> b\x1b[2J"
	Print(&b,
		Report{Findings: []Finding{{ID: "x", Severity: Warning, Found: "table " + name, Why: "Why.", Command: "fix " + name},
			{ID: "y", Severity: Note, Found: name}}}, false)
	const want = "WARNING: table a   -> b [2J [x]\n     Why.\n  -> fix a   -> b [2J\nnote: a   -> b [2J [y]\n"
	if !strings.Contains(b.String(), want) {
		t.Errorf("%q, want %q", b.String(), want)
	}
}

func TestRepairsAreSafeAndLocal(t *testing.T) {
	o := healthyCluster()
	o.Nodes["n1"].Unit.State.UnitFileState = "disabled"
	o.Nodes["n2"].Unit.State.UnitFileState = "masked"                     // repairable only on n2
	o.Nodes["n2"].Certs[0].NotAfter = now.Add(time.Hour)                  // repairable from any node
	o.Nodes["n1"].Postgres.Oldest = Transaction{Age: 9 * time.Hour}       // needs an operator's decision
	o.Nodes["n1"].Apt = Apt{Unattended: true, Reboots: true}              // needs --yes
	o.Status.Paused, o.Nodes["n1"].Settings.Pending = true, []string{"x"} // intentional
	want := []Repair{
		{"certificates", []string{"pgha", "cert", "renew", "n2"}},
		{"automatic-updates", []string{"pgha", "harden", "apply", "--rule", "updates-security", "--yes"}},
		{"unit", []string{"systemctl", "enable", "pgha"}},
	}
	if diff := cmp.Diff(want, Repairs(Evaluate(o))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got := Repairs(Evaluate(healthyCluster())); len(got) > 0 {
		t.Errorf("a healthy cluster is fixed: %v", got)
	}
}

// Explain and the manual show the texts of each check.
func TestCheckDefinitionsAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range Checks() {
		if seen[c.ID] || c.Group == "" || c.Subject == "" || !strings.HasSuffix(c.Impact, ".") ||
			!strings.HasSuffix(c.Remedy, ".") || (c.node == nil) == (c.cluster == nil && c.conditions == nil) {
			t.Errorf("%s is not whole, or there are two", c.ID)
		}
		seen[c.ID] = true
		for _, id := range c.causes {
			if _, err := Find(id); err != nil {
				t.Errorf("%s: %v", c.ID, err)
			}
		}
		for _, src := range c.needs {
			if !slices.ContainsFunc(sources,
				func(s source) bool { return s.name == src && (!s.dataOnly || c.dataOnly || c.cluster != nil) }) {
				t.Errorf("%s needs %q, which not all its nodes have", c.ID, src)
			}
		}
	}
	for id := range safeCommands {
		if !seen[id] {
			t.Errorf("repairs for %q, which is no check", id)
		}
	}
	if _, err := Find("x"); err == nil {
		t.Error("a check that is none is found")
	}
}

func TestUnusableAnswerIsNodeError(t *testing.T) {
	h := healthyCluster()
	e := api.Examinations{Status: h.Status, Members: h.Members, Nodes: map[string]api.Examination{}}
	for name, f := range h.Nodes {
		data, err := json.Marshal(f)
		if err != nil {
			t.Fatal(err)
		}
		e.Nodes[name] = api.Examination{Facts: data}
	}
	if r := Evaluate(newObservation(e, now)); r.Worst > Note {
		t.Errorf("facts do not survive the way between nodes: %+v", r.Findings)
	}
	e.Nodes["n2"] = api.Examination{Error: errors.New("connection refused").Error()}
	e.Nodes["w"] = api.Examination{Facts: json.RawMessage(`{"node": 7}`)}
	o := newObservation(e, now)
	if len(o.Nodes) != 1 || o.NodeErrors["n2"] == "" || o.NodeErrors["w"] == "" {
		t.Errorf("%d nodes answered, silent: %v", len(o.Nodes), o.NodeErrors)
	}
}
