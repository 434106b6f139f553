package node

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
)

func TestEvaluateCoverage(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	record := func(owner, last string) *gate.Record { return &gate.Record{Owner: owner, LastOpened: last} }
	sync := func(leader string, standbys ...string) patroni.SyncState {
		return patroni.SyncState{Leader: leader, Standbys: standbys}
	}
	for _, tc := range []struct {
		name     string
		known    KnownState
		complete bool
		lacks    uint64
		want     string
	}{
		{"nothing is known", KnownState{}, false, 0, "does not know which node was the primary"},
		{"the primary", KnownState{At: at, Record: record("n2", "n2")}, true, 0, "was the primary at"},
		{"it had just taken over", KnownState{At: at, Record: record("n2", "n1")}, true, 0, "was the primary"},
		{"another has taken over and never opened", KnownState{At: at, Record: record("n1", "n2")}, true, 0, "was the primary"},
		{"the synchronous replica", KnownState{At: at, Record: record("n1", "n1"), Sync: sync("n1", "n2")},
			true, 0, "synchronous replica of n1"},
		{"the primary had gone on alone", KnownState{At: at, Record: record("n1", "n1"), Sync: sync("n1")},
			false, 0, "was not a synchronous replica of n1"},
		{"the sync key is of a primary before", KnownState{At: at, Record: record("n1", "n1"), Sync: sync("n3", "n2")},
			false, 0, "may lack"},
		{"one of several of which any may lack a commit", KnownState{At: at, Record: record("n1", "n1"),
			Sync: patroni.SyncState{Leader: "n1", Standbys: []string{"n2", "n3"}, Quorum: 1}}, false, 0, "may lack"},
		{"asynchronous", KnownState{At: at, Async: true, Record: record("n1", "n1"), Sync: sync("n1", "n2")},
			false, 0, "asynchronous replica of n1"},
		{"asynchronous and behind", KnownState{At: at, Async: true, Record: record("n1", "n1"), Optime: 5000, Position: 3000},
			false, 2000, "at least"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := EvaluateCoverage("n2", tc.known)
			if h.Complete != tc.complete || h.Lacks != tc.lacks || !strings.Contains(h.Text, tc.want) {
				t.Errorf("got %+v", h)
			}
			if !tc.known.At.IsZero() && !strings.Contains(h.Text, at.Local().Format(time.DateTime)) {
				t.Errorf("it does not say of when this is: %s", h.Text)
			}
		})
	}
}

func TestRewritingKnownStateClearsProblem(t *testing.T) {
	n := New(config.Paths{Lib: t.TempDir()}, config.File{}, config.State{}, discardLog(), Deps{})
	if err := os.WriteFile(n.Paths.Known(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if n.Problem(api.CodeStateCache, n.LoadKnownState()); len(n.Problems()) != 1 {
		t.Fatalf("damaged: %v", n.Problems())
	}
	if err := n.RecordKnownState(World{}, nil, 1, 0); err != nil || len(n.Problems()) > 0 {
		t.Errorf("written anew: %v, %v", err, n.Problems())
	}
}

func TestKnownStateSavedLessOftenWhenIdle(t *testing.T) {
	for _, c := range []struct {
		age      time.Duration
		position uint64
		written  bool
	}{{0, 2, false}, {2 * knownSaveInterval, 2, true}, {2 * knownSaveInterval, 1, false}, {knownIdleSaveInterval, 1, true}} {
		synctest.Test(t, func(t *testing.T) {
			n := New(config.Paths{Lib: t.TempDir()}, config.File{}, config.State{}, discardLog(), Deps{})
			first := n.RecordKnownState(World{}, nil, 1, 1)
			time.Sleep(c.age)
			if err := errors.Join(first, n.RecordKnownState(World{}, nil, 2, c.position), n.LoadKnownState()); err != nil {
				t.Fatal(err)
			}
			if written := n.LastKnown().Revision == 2; written != c.written {
				t.Errorf("after %s at position %d it is written: %t", c.age, c.position, written)
			}
		})
	}
}

func TestSeenRepositoryLastsUntilPrimaryWrites(t *testing.T) {
	paths := config.Paths{Lib: t.TempDir()}
	n := New(paths, config.File{}, config.State{}, discardLog(), Deps{})
	seen := api.Repository{State: api.RepositoryRestorable, Timeline: 1, LSN: 5}
	n.Peers.RecordReports(map[string]api.Report{"n1": {Repository: seen}})
	n.Peers.RecordReports(map[string]api.Report{"n1": {}}) // it is shutting down
	must.Succeed(t, n.RecordKnownState(World{}, nil, 1, 0))

	restarted := New(paths, config.File{}, config.State{}, discardLog(), Deps{})
	must.Succeed(t, restarted.LoadKnownState())
	var w World
	for _, want := range []api.Repository{seen, {}} {
		must.Succeed(t, restarted.RecordKnownState(w, nil, 2, 0))
		if got := restarted.LastKnown().Repositories["n1"]; got != want {
			t.Errorf("with the primary at %d: %+v", w.View.Status.Optime, got)
		}
		w.View.Status.Optime++
	}
}
