package integrity

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/datasafety"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

func TestRewindGuardKeepsDoubtfulData(t *testing.T) {
	c := testetcd.New(t)
	n := node.New(config.Paths{}, config.File{Name: "n2", Cluster: "shop"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Paths.Lib, n.Config.Postgres.DataDir = t.TempDir(), t.TempDir()
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
	primary := cluster.Member{Name: "n1"}
	n.SetWorld(node.World{Members: []cluster.Member{primary, {Name: "n2"}}, Data: states{}})
	testetcd.Put(t, c, patroni.Prefix(n.Config.Cluster)+patroni.KeyLeader, primary.Name)
	checksumsTask.Register(n, func(context.Context, node.None) (bool, error) { return true, nil })
	setPrimaryData := func(state api.DataState) {
		_, revision, err := storedRecords(n).Fetch(t.Context())
		must.Succeed(t, err)
		records := map[string]record{primary.Name: {Copy: copyID(n.World(), primary), DataState: state}}
		must.Succeed(t, storedRecords(n).Put(t.Context(), records, revision, nil))
	}
	// Each question goes to a new guard, as after a restart of the daemon. Its comparison of the files has just ended.
	expect := func(when string, result forkResult, want datasafety.Action) {
		t.Helper()
		ended := &checkRun[forkQuestion, forkResult]{
			question: forkQuestion{primary: primary.Name, fork: 5, end: 9}, result: result, ended: time.Now(), done: make(chan struct{}),
		}
		close(ended.done)
		g := &RewindGuard{n: n}
		g.pending.running = ended
		if got, err := g.Answer(t.Context(), url.Values{"fork": {"5"}, "end": {"9"}}); got.Action != want {
			t.Fatalf("%s: %+v, %v, want %q", when, got, err, want)
		}
	}
	expect("without damage", forkResult{}, datasafety.Rewind)
	expect("with a silent primary", forkResult{silence: node.ErrUnresponsive}, "")

	setPrimaryData(api.DataState{Damage: []datacheck.Finding{{Node: primary.Name, Fault: datacheck.MissingFile}}})
	expect("with a damaged primary", forkResult{}, datasafety.Stay)
	setPrimaryData(api.DataState{})
	expect("after its repair", forkResult{}, datasafety.MoveAside)

	must.Succeed(t, os.WriteFile(heldFile(n), nil, 0o600))
	expect("with an unreadable record", forkResult{}, datasafety.MoveAside)
	must.Succeed(t, os.WriteFile(heldFile(n), []byte(`{"timeline":7}`), 0o600))
	expect("with the record of an earlier copy", forkResult{}, datasafety.Rewind)
	expect("with a comparison that has failed", forkResult{failure: errors.New("no session")}, datasafety.MoveAside)
	expect("with a copied database", forkResult{againstRewind: "a copy"}, datasafety.Replace)
	expect("when a later comparison succeeds", forkResult{}, datasafety.Rewind)

	checksumsTask.Register(n, func(context.Context, node.None) (bool, error) { return false, errors.New("no pg_controldata") })
	expect("with unknown checksums", forkResult{}, "")
}

func TestPrimaryFallsSilentDuringComparison(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Config.Postgres.DataDir = t.TempDir()
	global := filepath.Join(n.Config.Postgres.DataDir, "global")
	must.Succeed(t, os.Mkdir(global, 0o700))
	must.Succeed(t, os.WriteFile(filepath.Join(global, "1262"), nil, 0o600))
	for _, silence := range []error{nil, node.ErrUnresponsive} {
		var answer error
		probeTask.Register(n, func(_ context.Context, req datacheck.ProbeRequest) ([]datacheck.Contents, error) {
			if len(req.Ranges) == 0 {
				return nil, answer
			}
			answer = silence
			return nil, errors.New("the request has failed")
		})
		c := forkComparison{forkQuestion: forkQuestion{primary: "n1", fork: 5, end: 5}, n: n, member: cluster.Member{Name: "n1"}}
		if got := c.run(t.Context()); got.failure == nil || !errors.Is(got.silence, silence) {
			t.Errorf("got %+v, want a failure with the silence %v", got, silence)
		}
	}
}

// The tasks of the primary are those of the node itself here.
func TestComparisonPassesOnlyIfItFinishes(t *testing.T) {
	refusal := cluster.Errorf(cluster.CodeBadRequest, "no such task")
	restored := forkQuestion{primary: "n1", fork: 5, end: 5, isRestored: true}
	for name, c := range map[string]struct {
		question        forkQuestion
		copies          copiesResult
		copiesErr       error
		hasLabel        bool
		fails, mustCopy bool
	}{
		"nothing was copied": {question: restored},
		"a copy":             {question: restored, copies: copiesResult{Search: pgdata.CopySearch{Wrong: []uint32{7}}}, mustCopy: true},
		"missing WAL":        {question: restored, copies: copiesResult{Unreadable: "no segment"}, mustCopy: true},
		"an older primary":   {question: restored, copiesErr: refusal, mustCopy: true},
		"a failed search":    {question: restored, copiesErr: errors.New("no memory"), fails: true},
		"an unstarted copy":  {question: restored, hasLabel: true, mustCopy: true},
		"unreadable own WAL": {question: forkQuestion{primary: "n1", fork: 5, end: 9, isRestored: true}, mustCopy: true},
		"an unknown end":     {question: forkQuestion{primary: "n1", isRestored: true}, fails: true},
		"an unknown fork":    {question: forkQuestion{primary: "n1", timeline: 2, end: 5, isRestored: true}, fails: true},
		"no session":         {question: forkQuestion{primary: "n1", fork: 5, end: 5}, fails: true},
	} {
		n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
		n.Config.Postgres.DataDir = t.TempDir()
		if c.hasLabel {
			must.Succeed(t, os.WriteFile(filepath.Join(n.Config.Postgres.DataDir, "backup_label"), nil, 0o600))
		}
		probeTask.Register(n, func(context.Context, datacheck.ProbeRequest) ([]datacheck.Contents, error) { return nil, nil })
		timelinesTask.Register(n, func(context.Context, node.None) (wal.History, error) { return wal.History{{ID: 7}}, nil })
		copiesTask.Register(n, func(context.Context, pgdata.CopySearch) (copiesResult, error) { return c.copies, c.copiesErr })
		got := forkComparison{forkQuestion: c.question, n: n, member: cluster.Member{Name: "n1"}}.run(t.Context())
		if (got.failure != nil) != c.fails || (got.againstRewind != "") != c.mustCopy || got.silence != nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
