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
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/keep"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/patroni"
	"pgha/tests/must"
	"pgha/tests/testetcd"
)

func TestRewindGuardKeepsDoubtfulData(t *testing.T) {
	c := testetcd.New(t)
	n := node.New(config.Paths{}, config.File{Name: "n2", Cluster: "shop"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
	n.Paths.Lib, n.Config.Postgres.DataDir = t.TempDir(), t.TempDir()
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
	primary := cluster.Member{Name: "n1"}
	n.SetWorld(node.World{Members: []cluster.Member{primary, {Name: "n2"}}, Data: states{}})
	testetcd.Put(t, c, patroni.Prefix(n.Config.Cluster)+patroni.KeyLeader, primary.Name)
	setPrimaryData := func(state api.DataState) {
		_, revision, err := storedRecords(n).Fetch(t.Context())
		must.Succeed(t, err)
		records := map[string]record{primary.Name: {Copy: copyID(n.World(), primary), DataState: state}}
		must.Succeed(t, storedRecords(n).Put(t.Context(), records, revision, nil))
	}
	// Each question goes to a new guard, as after a restart of the daemon. Its comparison of the files has just ended.
	expect := func(when string, result forkComparison, want keep.Action) {
		t.Helper()
		result.primary, result.fork = primary, 5
		result.ended, result.done = time.Now(), make(chan struct{})
		close(result.done)
		g := &RewindGuard{n: n, pending: &result}
		if got, err := g.Answer(t.Context(), url.Values{"fork": {"5"}, "end": {"9"}}); got.Action != want {
			t.Fatalf("%s: %+v, %v, want %q", when, got, err, want)
		}
	}
	expect("without damage", forkComparison{}, keep.Rewind)
	expect("with a silent primary", forkComparison{silence: node.ErrUnresponsive}, "")

	setPrimaryData(api.DataState{Damage: []datacheck.Finding{{Node: primary.Name, Fault: datacheck.MissingFile}}})
	expect("with a damaged primary", forkComparison{}, keep.Stay)
	setPrimaryData(api.DataState{})
	expect("after its repair", forkComparison{}, keep.MoveAside)

	must.Succeed(t, os.WriteFile(heldFile(n), nil, 0o600))
	expect("with an unreadable record", forkComparison{}, keep.MoveAside)
	must.Succeed(t, os.WriteFile(heldFile(n), []byte(`{"timeline":7}`), 0o600))
	expect("with the record of an earlier copy", forkComparison{}, keep.Rewind)
	expect("with unexplained shorter files", forkComparison{isUnexplained: true}, keep.MoveAside)
}

func TestPrimaryFallsSilentDuringComparison(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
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
		c := forkComparison{primary: cluster.Member{Name: "n1"}}
		if err := c.findLosses(t.Context(), n); err == nil || !errors.Is(c.silence, silence) {
			t.Errorf("got %v with the silence %v, want the silence %v", err, c.silence, silence)
		}
	}
}
