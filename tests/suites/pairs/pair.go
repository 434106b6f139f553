// Package pairs holds a long operation of pgha at a step, disturbs it, and releases it. It then checks the rows of each node, a
// restore from the backups, and what pgha says about the operation.
package pairs

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
	"pgha/tests/suites/powercut"
)

// Operation is a long operation of pgha.
type Operation struct {
	Name string
	// Kind is its name in pgha operation --json.
	Kind string
	// Prepare creates the occasion, sets a hold such as Trial.StopAt, and returns the arguments of the command.
	Prepare func(*testing.T, *Trial) []string
	// Verify, if set, checks the effect of the completed operation, or tells the model about it.
	Verify func(*testing.T, *Trial)
	// Reset, if set, follows all checks, and prepares the cluster for the next pair.
	Reset func(*testing.T, *Trial)
	// DiscardsCommits means that no client writes during the operation.
	DiscardsCommits bool
}

// Disturbance happens while an operation is held.
type Disturbance struct {
	Name string
	// Cause returns when the disturbance is over, with all hosts and daemons started.
	Cause func(*testing.T, *Trial)
	// Verify, if set, runs when the operation is complete.
	Verify func(*testing.T, *Trial)
	// DeletesBackups means that the operation's backup must be an old one, which pgha would like to delete.
	DeletesBackups bool
	// DiscardsCommits means that no client writes during the disturbance.
	DiscardsCommits bool
}

// Role selects a node by its role before the operation.
type Role string

// The roles. Remote is also the name of that node.
const (
	Primary Role = "primary"
	Replica Role = "replica"
	Remote  Role = "r1"
)

// Outcome lists the states in which a disturbed operation may end.
type Outcome []api.OperationState

// The outcomes. An operation that is not done must succeed when the operator continues or repeats it.
var (
	Done        = Outcome{api.OperationDone}
	Interrupted = Outcome{api.OperationInterrupted}
	Canceled    = Outcome{api.OperationCanceled}
	GivenUp     = Outcome{api.OperationFailed, api.OperationCanceled, api.OperationInterrupted}
	AnyEnd      = slices.Concat(Done, GivenUp)
)

// Pair is one scenario.
type Pair struct {
	Operation   Operation
	On          Role // runs the command
	Disturbance Disturbance
	Want        Outcome
}

// Suite is a cluster with backups that several pairs share.
type Suite struct {
	*clustertest.Cluster
	Model powercut.Model
}

// Load adds the model's tables and local backups to a new cluster. Each daily backup is a full one, and expires after a day.
func (s *Suite) Load(t *testing.T) {
	t.Helper()
	s.Model.Load(t, s.Cluster, "pg_default")
	s.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "--keep=1", "--full=sun,mon,tue,wed,thu,fri,sat")
	s.AwaitRestorable(t, "n1")
}

const remoteSite = "west"

// JoinRemote adds a data node in a second site.
func (s *Suite) JoinRemote(t *testing.T) {
	t.Helper()
	s.JoinSite(t, "n1", string(Remote), remoteSite, 10*time.Millisecond)
}

// Try runs one scenario for each pair.
func (s *Suite) Try(t *testing.T, pairs []Pair) {
	t.Helper()
	for _, pair := range pairs {
		s.Scenario(t, pair.Operation.Name+" with "+pair.Disturbance.Name, func(t *testing.T) { s.try(t, pair) })
	}
}

func (s *Suite) try(t *testing.T, pair Pair) {
	tr := &Trial{Suite: s, Pair: pair, Primary: s.AwaitHealthy(t).Leader}
	tr.Replica = clustertest.OtherDataNode(tr.Primary)
	tr.Owner = map[Role]string{Primary: tr.Primary, Replica: tr.Replica, Remote: string(Remote)}[pair.On]
	t.Cleanup(func() { tr.showStateIfFailed(t) })
	tr.awaitIdle(t)
	s.Model.Change(t, tr.Primary)
	if pair.Operation.DiscardsCommits || pair.Disturbance.DiscardsCommits {
		tr.disturb(t)
	} else {
		s.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) { tr.disturb(t) })
	}
	s.AwaitHealthy(t)
	tr.awaitIdle(t)
	s.Model.Check(t, s.dataNodes()...)
	tr.checkBackups(t)
	tr.call(t, pair.Operation.Reset)
	for _, node := range s.dataNodes() {
		s.shell(t, node, "rm -rf /var/lib/pgha/postgres/*/data.aside-*") // the disks are small
	}
}

func (s *Suite) dataNodes() []string {
	return slices.DeleteFunc([]string{"n1", "n2", string(Remote)}, func(name string) bool { return s.Host(name) == nil })
}

// shell runs a script on a host, with pgha in its path.
func (s *Suite) shell(t *testing.T, host, script string) string {
	t.Helper()
	path := "PATH=" + filepath.Dir(s.Binary()) + ":$PATH; "
	out, err := s.Host(host).Run(clustertest.Within(t, clustertest.Timeout), "sh", "-ec", path+script)
	clustertest.Must(t, err)
	return out
}
