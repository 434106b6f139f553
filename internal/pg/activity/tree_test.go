package activity

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestArrange(t *testing.T) {
	// The blockers of the sessions 1, 2, …; a row is PID/waiters, with a dot per level and ! for a deadlock.
	for want, blockers := range map[string][][]int{
		"4/2 .3/0 ..2/0 1/0": {nil, {3}, {4}, nil},
		"1/1 .3/0 2/1":       {nil, nil, {1, 2}},
		"1/2 .2/0 .3/0":      {nil, {1}, {1, 2}},
		"2/2! .3/0 ..1/0":    {{3}, {3}, {2}},
		"1/0 2/0":            {{99}, {2}},
	} {
		var all []Session
		for i, pids := range blockers {
			all = append(all, Session{PID: i + 1, BlockedBy: pids})
		}
		var rows []string
		for _, s := range arrange(all) {
			rows = append(rows, fmt.Sprint(strings.Repeat(".", s.Depth), s.PID, "/", s.Blocks, map[bool]string{true: "!"}[s.Deadlock]))
		}
		if got := strings.Join(rows, " "); got != want {
			t.Errorf("%v: got %s, want %s", blockers, got, want)
		}
	}
}

func TestArrangeListsEachSessionBelowABlocker(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, n := range append(slices.Repeat([]int{4, 9, 30}, 300), 5000) {
		all := make([]Session, n)
		for i := range all {
			all[i].PID = i + 1
			for range r.IntN(3) {
				all[i].BlockedBy = append(all[i].BlockedBy, 1+r.IntN(n))
			}
		}
		seen, path := map[int]bool{}, []int{}
		for _, s := range arrange(all) {
			if seen[s.PID] || s.Depth > 0 && !slices.Contains(s.BlockedBy, path[s.Depth-1]) {
				t.Fatalf("%v is repeated or misplaced below %v", s, path)
			}
			seen[s.PID], path = true, append(path[:s.Depth], s.PID)
		}
		if len(seen) != n {
			t.Fatalf("%d of %d sessions are listed", len(seen), n)
		}
	}
}

func TestCleanQuery(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT\n\t'\x1b[2J\u009b\u202e\xe9'":        "SELECT ' [2J \ufffd'",
		"ALTER ROLE a PASSWORD\n'truncat":            "ALTER ROLE a PASSWORD [redacted]",
		"create user a password $x$s$x$":             "create user a password [redacted]",
		"CONNECTION 'host=a password=s'":             "CONNECTION 'host=a password [redacted]",
		"dblink('postgres://a:s@b/c')":               "dblink('postgres://a: [redacted]",
		"SELECT password FROM a WHERE password = $1": "SELECT password FROM a WHERE password = $1",
		strings.Repeat("a", 2*maxQueryBytes):         strings.Repeat("a", maxQueryBytes),
	} {
		if got := CleanQuery(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFindRefusals(t *testing.T) {
	at := time.Unix(1, 0)
	all := []Session{{Started: at}, {PID: 1}, {PID: 2, Started: at, Internal: true}, {PID: 3, Started: at, Wait: "IPC:SyncRep"}}
	for pid, want := range []string{"no session", "another session", "belongs to pgha", "synchronous replica", "no session"} {
		if _, err := Find(all, pid, at); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("PID %d: got %v, want %q", pid, err, want)
		}
	}
}
