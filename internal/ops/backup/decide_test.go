package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/pgbackrest"
)

// checkError requires err to contain wantErr, or to be nil if wantErr is empty.
func checkError(t *testing.T, name string, err error, wantErr string) {
	t.Helper()
	if wantErr == "" && err != nil || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
		t.Errorf("%s: error is %v, want one that says %q", name, err, wantErr)
	}
}

func TestSettings(t *testing.T) {
	for _, tc := range []struct {
		settings  Settings
		retention int
		wantErr   string
	}{
		{Settings{}, 3, ""},
		{Settings{Store: "file:///mnt/nfs"}, 14, ""},
		{Settings{Store: "azure://acme/backups", At: "23:59", Full: "sun, wed", KeepDays: 30, From: "primary"}, 30, ""},
		{Settings{Store: "ftp://x"}, 14, "a repository URL is"},
		{Settings{At: "2 o'clock"}, 3, "02:00"},
		{Settings{At: "24:00"}, 3, "24:00"},
		{Settings{Full: "sunday"}, 3, "sunday"},
		{Settings{KeepDays: -1}, -1, "not -1"},
		{Settings{From: "n1"}, 3, `"n1"`},
	} {
		checkError(t, fmt.Sprintf("%+v", tc.settings), tc.settings.Validate(), tc.wantErr)
		if got := tc.settings.RetentionDays(); got != tc.retention {
			t.Errorf("%+v: kept for %d days, want %d", tc.settings, got, tc.retention)
		}
	}
}

func TestDecideDue(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	at := func(text string) time.Time {
		if text == "" {
			return time.Time{}
		}
		v, err := time.ParseInLocation("2006-01-02 15:04", text, berlin)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	// 20 December 2026 is a Sunday. The jitter is 10 minutes.
	for _, tc := range []struct {
		name                     string
		now, full, last, attempt string
		failures                 int
		gap                      bool
		want                     backupKind
	}{
		{name: "the first, whatever the time is", now: "2026-12-22 15:00", want: kindFull},
		{name: "nothing to do", now: "2026-12-22 15:00", full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: kindNone},
		{name: "a minute before the time", now: "2026-12-23 02:09", full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: kindNone},
		{name: "at the time", now: "2026-12-23 02:10", full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: kindIncremental},
		{name: "missed at night, as without a primary", now: "2026-12-23 15:00",
			full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: kindIncremental},
		{name: "on Sunday", now: "2026-12-27 02:10", full: "2026-12-20 02:10", last: "2026-12-26 02:10", want: kindFull},
		{name: "on Monday, the full one was missed", now: "2026-12-28 02:10",
			full: "2026-12-20 02:10", last: "2026-12-27 03:00", want: kindFull},
		{name: "missed for weeks", now: "2026-12-22 15:00", full: "2026-11-01 02:10", last: "2026-11-01 02:10", want: kindFull},
		{name: "one by hand on Saturday does not stand for Sunday's", now: "2026-12-27 02:10",
			full: "2026-12-26 20:00", last: "2026-12-26 20:00", want: kindFull},
		{name: "WAL is missing", now: "2026-12-22 15:00", full: "2026-12-20 02:10", last: "2026-12-22 02:10", gap: true, want: kindFull},
		{name: "one was made, and the store not read since", now: "2026-12-23 02:30", full: "2026-12-20 02:10",
			last: "2026-12-22 02:10", attempt: "2026-12-23 02:10", want: kindNone},
		{name: "one has just failed", now: "2026-12-23 02:10", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			attempt: "2026-12-23 02:10", failures: 1, want: kindNone},
		{name: "one has failed a moment ago", now: "2026-12-23 02:11", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			attempt: "2026-12-23 02:10", failures: 1, want: kindIncremental},
		{name: "the third has failed, too", now: "2026-12-23 02:14", full: "2026-12-20 02:10",
			last: "2026-12-22 02:10", attempt: "2026-12-23 02:13", failures: 3, want: kindNone},
		{name: "many have failed", now: "2026-12-23 02:39", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			attempt: "2026-12-23 02:10", failures: 99, want: kindNone},
		{name: "many have failed, the last a while ago", now: "2026-12-23 02:40", full: "2026-12-20 02:10",
			last: "2026-12-22 02:10", attempt: "2026-12-23 02:10", failures: 99, want: kindIncremental},
		{name: "the first of all has just failed", now: "2026-12-23 02:10", attempt: "2026-12-23 02:10", failures: 1, want: kindNone},
		{name: "the clock goes forward at two", now: "2027-03-28 03:11",
			full: "2027-03-21 02:10", last: "2027-03-27 02:10", want: kindFull},
		{name: "the clock goes back at three", now: "2026-10-25 23:00", full: "2026-10-25 02:11", last: "2026-10-25 02:11", want: kindNone},
	} {
		s, err := Settings{Full: "sun"}.timetable(10 * time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if got := decideDue(s, backupHistory{lastFull: at(tc.full), lastBackup: at(tc.last), lastAttempt: at(tc.attempt),
			consecutiveFailures: tc.failures, needsFull: tc.gap}, at(tc.now)); got != tc.want {
			t.Errorf("%s: %q is due, want %q", tc.name, got, tc.want)
		}
	}
}

// healthyPair returns a primary n1, a synchronous replica n2 and a witness, with backups on.
func healthyPair() observation {
	data := func(name, role string) switchover.Member {
		return switchover.Member{MemberStatus: api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: true,
			Postgres: role, Sync: role == api.Replica}, Streaming: role == api.Replica}
	}
	return observation{
		Observation: switchover.Observation{Leader: "n1", Members: []switchover.Member{
			data("n1", api.Primary), data("n2", api.Replica),
			{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
		}},
		nodes: map[string]State{"n1": {On: true, AsksPrimary: true}, "n2": {On: true, AsksPrimary: true}},
	}
}

func TestDecideNode(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(*observation)
		from    string
		want    string
		wantErr string
	}{
		"a replica in sync":                  {want: "n2"},
		"the primary, if one says so":        {from: fromPrimary, want: "n1"},
		"a replica that lags":                {change: func(o *observation) { o.Members[1].Sync = false }, want: "n1"},
		"a replica that need not be in sync": {change: func(o *observation) { o.Members[1].Sync, o.Async = false, true }, want: "n2"},
		"a replica that does not stream":     {change: func(o *observation) { o.Members[1].Streaming = false }, want: "n1"},
		"a replica that reaches no primary":  {change: func(o *observation) { o.nodes["n2"] = State{On: true} }, want: "n1"},
		"a replica without a store":          {change: func(o *observation) { o.nodes["n2"] = State{} }, want: "n1"},
		"a replica that is away":             {change: func(o *observation) { delete(o.nodes, "n2") }, want: "n1"},
		"a damaged replica":                  {change: func(o *observation) { o.Members[1].Data.Reported = "a page" }, want: "n1"},
		"a damaged primary, despite the setting": {change: func(o *observation) { o.Members[0].Data.Reported = "a page" },
			from: fromPrimary, want: "n2"},
		"a replica in maintenance": {change: func(o *observation) { o.Members[1].Maintenance = &cluster.Maintenance{} },
			want: "n1"},
		"the cluster is put back": {change: func(o *observation) {
			o.Leader, o.restoring = "", &api.Restoring{What: "the restore to latest"}
		}, wantErr: "the restore to latest has not finished"},
		"no primary":                     {change: func(o *observation) { o.Leader = "" }, wantErr: "no primary"},
		"a primary that does not answer": {change: func(o *observation) { delete(o.nodes, "n1") }, wantErr: "n1 does not report"},
		"backups are off":                {change: func(o *observation) { o.nodes["n1"] = State{} }, wantErr: "off"},
		"one runs": {change: func(o *observation) { o.nodes["n2"] = State{On: true, Running: true} },
			wantErr: "already running on n2"},
	} {
		o := healthyPair()
		if tc.change != nil {
			tc.change(&o)
		}
		got, err := decideNode(o, tc.from)
		checkError(t, name, err, tc.wantErr)
		if got != tc.want {
			t.Errorf("%s: %q makes it, want %q", name, got, tc.want)
		}
	}
}

func walName(timeline, number uint32) string {
	return pgbackrest.Segment{Timeline: timeline, File: number}.String()
}

func TestDecideUnarchived(t *testing.T) {
	var many []string
	for i := range uint32(200) {
		many = append(many, walName(1, i))
	}
	five := []string{walName(1, 3), walName(1, 4), walName(1, 5), walName(2, 5), walName(2, 6)}
	for _, tc := range []struct {
		name            string
		marked, present []string
		last            string
		want            []string
	}{
		{"all was archived", five, five, walName(2, 6), nil},
		{"the last two were not", five, five, walName(1, 5), five[3:]},
		{"after a failover: what the one before had not", five, five, walName(1, 4), five[2:]},
		{"the last was a note about a file", five, five, walName(1, 5) + ".00000028.backup", five[3:]},
		{"the last is not known", five, five, "", five},
		{"the last was a history file, which goes before its turn", five, five, "00000002.history", five},
		{"not known, and too many: the newest", many, many, "", many[72:]},
		{"known: all of them", many, many, walName(1, 9), many[10:]},
		{"files that are gone", five, five[:4], walName(1, 5), five[3:4]},
		{"histories are always archived", []string{"00000002.history", walName(2, 6)},
			[]string{walName(2, 6), "00000002.history"}, walName(2, 6), []string{"00000002.history"}},
		{"others are not", []string{walName(1, 3) + ".00000028.backup", "x"}, []string{walName(1, 3) + ".00000028.backup", "x"}, "", nil},
	} {
		if diff := cmp.Diff(tc.want, decideUnarchived(tc.marked, tc.present, tc.last), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.name, diff)
		}
	}
}

func TestRearchive(t *testing.T) {
	dir := t.TempDir()
	status := filepath.Join(dir, "pg_wal/archive_status")
	if err := os.MkdirAll(status, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"../" + walName(1, 3), "../" + walName(1, 4), "../" + walName(1, 5),
		walName(1, 3) + ".done", walName(1, 4) + ".done", walName(1, 5) + ".ready"} {
		if err := os.WriteFile(filepath.Join(status, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range [][]string{{walName(1, 4)}, nil} { // the second time there is nothing to do
		got, err := Rearchive(dir, walName(1, 3))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%v (-want +got):\n%s", err, diff)
		}
	}
	remaining, err := listTrimSuffix(status, "")
	if diff := cmp.Diff([]string{walName(1, 3) + ".done", walName(1, 4) + ".ready", walName(1, 5) + ".ready"}, remaining); err != nil ||
		diff != "" {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
	if _, err := Rearchive(filepath.Join(dir, "none"), ""); err == nil {
		t.Error("no error without a data directory")
	}
}

func TestExplainRepoFull(t *testing.T) {
	failed := errors.New("unable to write")
	const segment = 16 << 20
	for free, full := range map[int64]bool{-1: false, 0: true, segment - 1: true, segment: false} {
		if err := explainRepoFull(failed, free, segment); strings.Contains(err.Error(), "the repository is full") != full ||
			!strings.Contains(err.Error(), failed.Error()) {
			t.Errorf("with %d bytes free: %v", free, err)
		}
	}
}
