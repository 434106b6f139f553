package recovery

import (
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

const witness = "witness"

var dataNodes = []string{"n1", "n2"}

// Suite is a cluster that several states share. It must have their kind of backups.
type Suite struct {
	*clustertest.Cluster
	// Repository is the directory of off-site backups, and KeyFile has their recovery key.
	Repository, KeyFile string
}

// trial is one run of a state.
type trial struct {
	Suite
	ledger
	random *rand.Rand
	hosts  []*host // in the order of State.faults
	writer *testbed.Writer
	// chooseBackup, if set, takes the step that needs knowledge of the tables.
	chooseBackup func(*testing.T, api.NextStep)

	commands  []time.Time // the start of each of the operator's pgha commands
	announced bool        // a step that was taken has announced a loss
}

// host is what the operator knows about a host.
type host struct {
	name        string
	fault       Fault
	snapshotDir string

	isLost, isReset, isUnmounted bool
}

// Try creates a state in a healthy cluster and recovers from it. It returns false if no copy has survived, which ends the cluster.
func (s Suite) Try(t *testing.T, state State) (isHealthy bool) {
	t.Helper()
	seed := sha256.Sum256([]byte(state.String()))
	tr := &trial{Suite: s, ledger: ledger{State: state}, random: rand.New(rand.NewChaCha8(seed))}
	t.Cleanup(func() { tr.showStateIfFailed(t) })
	tr.prepare(t)
	earlierRows := s.Query(t, "n1", "SELECT count(*) FROM t")
	firstID := s.NextID()
	var err error
	tr.writer, err = s.StartWriter(t.Context(), firstID, dataNodes...)
	clustertest.Must(t, err)
	defer tr.writer.Stop()

	tr.takeSnapshots(t)
	tr.leaveReplicaBehind(t)
	tr.archiveWAL(t)
	tr.injectFaults(t)
	if !tr.followAdvice(t) {
		t.Logf("result of %s: no copy survives, and status says so", state)
		return false
	}
	s.AwaitHealthy(t)
	s.AwaitCommit(t, tr.writer)
	writes := tr.writer.Stop()
	lost := tr.checkCommits(t, writes)
	tr.checkEarlierRows(t, firstID, earlierRows)
	tr.checkReplica(t)
	tr.checkBackups(t)
	t.Logf("result of %s: %d commands until clients wrote, %d in all; %d of %d commits lost; loss announced: %t",
		state, tr.commandsUntilWrite(writes), len(tr.commands), lost, len(testbed.Acked(writes)), tr.announced)
	return true
}

// logf adds the time, for comparison with the hosts' logs.
func logf(t *testing.T, format string, args ...any) {
	t.Helper()
	t.Logf(time.Now().Format(time.TimeOnly)+" "+format, args...)
}

func limit(t *testing.T) context.Context { return clustertest.Within(t, clustertest.Timeout) }

func (tr *trial) shell(t *testing.T, h *host, script string) {
	t.Helper()
	_, err := tr.Host(h.name).Run(limit(t), "sh", "-ec", script, h.snapshotDir)
	clustertest.Must(t, err)
}

// showStateIfFailed also saves the complete logs, which go test keeps with -artifacts.
func (tr *trial) showStateIfFailed(t *testing.T) {
	if !t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, h := range tr.hosts {
		out, err := tr.Host(h.name).Command(ctx, tr.Binary(), "status").CombinedOutput()
		logf(t, "pgha status on %s (%v):\n%s", h.name, err, out)
		logs := os.DirFS(filepath.Join(tr.Host(h.name).Dir(), "log"))
		if err := os.CopyFS(filepath.Join(t.ArtifactDir(), h.name), logs); err != nil {
			t.Logf("save the logs of %s: %v", h.name, err)
		}
	}
}
