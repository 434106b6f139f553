package doctor

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
)

func TestAdviceHasCommandsAlone(t *testing.T) {
	for text, want := range map[string]string{
		"systemctl enable pgha":                     "run:|[systemctl enable pgha]",
		"on n2: du -axh /var | sort -h":             "on n2:|[du -axh /var | sort -h]",
		"start the host w":                          "start the host w",
		"install the package":                       "install the package",
		"pgha upgrade, if it runs an older version": "run:|[pgha upgrade]|if it runs an older version",
		"pgha status; if this persists: pgha logs":  "run:|[pgha status]|if this persists:|[pgha logs]",
		"free up space, then pgha backup now":       "free up space, then|[pgha backup now]",
		"apt install locales; locale-gen":           "run:|[apt install locales; locale-gen]",
		"pgha top --terminate 42 ends it":           "run:|[pgha top --terminate 42]|ends it",
		`pgha psql -c "SELECT f(1, 2) for x" (now)`: `run:|[pgha psql -c "SELECT f(1, 2) for x"]|(now)`,
		`rm -r 'it'\''s, or not', if unused`:        `run:|[rm -r 'it'\''s, or not']|if unused`,
	} {
		var got []string
		for line := range strings.Lines(Width(40).Advice("", text)) {
			if strings.HasPrefix(line, commandIndent) {
				line = "[" + strings.TrimSpace(line) + "]"
			}
			got = append(got, strings.TrimSpace(line))
		}
		if strings.Join(got, "|") != want {
			t.Errorf("%q becomes %q", text, got)
		}
		if got := Width(0).Advice("-> ", text); got != "-> "+text+"\n" {
			t.Errorf("%q becomes %q in a pipe", text, got)
		}
	}
}

func TestAdviceLosesNoWord(t *testing.T) {
	words := []string{"pgha", "rm", "then", "if", "x:", "a,", "b;", "'", `"`, `\`, "(c)", "--flag", "/a/long-path", "größe"}
	strip := strings.NewReplacer(" ", "", "\n", "", ",", "", ";", "", "run:", "").Replace
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		text := "pgha"
		for range random.IntN(20) {
			text += " " + words[random.IntN(len(words))]
		}
		got := Width(20).Advice("", text)
		for line := range strings.Lines(got) {
			if !strings.HasPrefix(line, commandIndent) && len([]rune(line)) > 20+len("\n") {
				t.Fatalf("%q has the long line %q", text, line)
			}
		}
		if strip(got) != strip(text) {
			t.Fatalf("%q becomes %q", text, got)
		}
	}
}

func TestPrintOnTerminal(t *testing.T) {
	o := healthyCluster()
	o.Nodes["n2"].Unit.State.UnitFileState = "disabled"
	o.Status.Checklist = api.Checklist{
		{ID: "three-hosts", Done: true}, {ID: "notifications", Done: true, Skipped: true}, {ID: "failover-drill", Command: "pgha drill"},
	}
	r := Evaluate(o)
	r.Passed = r.Passed[:2]
	r.Findings = append(r.Findings, Finding{ID: "notifications", Severity: Note, Found: "it repeats the checklist"})
	var b strings.Builder
	PrintWrapped(&b, r, false, 80)
	const want = `Found 1 warning. 2 checks passed.

WARNING: n2: pgha does not start at boot: its unit is disabled [unit]
     A node that does not start at boot is missing after the next power cut.
  -> on n2:
       systemctl enable pgha
note: there are no backups: backups are off, and WAL is not archived [backups]
More about a finding:
       pgha doctor explain ID

Checklist for production: 2 of 3 done
  done    three-hosts
  skipped notifications
  open    failover-drill      pgha drill
To skip an item that another tool covers:
       pgha status acknowledge --for 365d checklist ITEM
Unless other tools protect the hosts, also use pgha firewall and pgha harden.
`
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestOpenItemsAreNoFindings(t *testing.T) {
	o := healthyCluster()
	before := Evaluate(o)
	o.Status.Checklist = api.Checklist{{ID: "failover-drill"}}
	if after := Evaluate(o); after.Worst != before.Worst || len(after.Findings) != len(before.Findings) {
		t.Errorf("an open item changes the report: %+v", after.Findings)
	}
}
