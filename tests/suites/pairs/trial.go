package pairs

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

const libDir = "/var/lib/pgha"

// Trial is one run of a pair.
type Trial struct {
	*Suite
	Pair
	Primary, Replica string // before the operation
	Owner            string // runs the command
	Worker           string // has the step that is held

	isHeld  func() bool
	release func()
	args    []string
	command *command
	// followers are the commands that must stay attached, and whose exit status must tell the result.
	followers []*command
	id        string

	newestBackup map[string]string // by node, before the operation
	neededBackup string            // the worker's, if it restores an old backup
	checksum     string            // of the rows that the operation must deliver
}

// StopAt holds the operation when a process on the host opens a file that match accepts.
func (tr *Trial) StopAt(t *testing.T, host string, match func(p lab.Proc, file string) bool) {
	t.Helper()
	breakpoint, err := lab.NewBreakpoint(tr.Host(host).Path(libDir), match)
	clustertest.Must(t, err)
	tr.Worker, tr.isHeld = host, breakpoint.Reached
	tr.release = func() { clustertest.Must(t, breakpoint.Release()) }
	t.Cleanup(tr.release)
}

// MidCopy matches when the processes with text in their command line have opened some hundred files of the databases.
func MidCopy(text string) func(lab.Proc, string) bool {
	remaining := 400 // each of the four or more databases has about 300 files
	return func(p lab.Proc, file string) bool {
		if strings.Contains(file, "/base/") && strings.Contains(strings.Join(p.Cmdline, " "), text) {
			remaining--
		}
		return remaining == 0
	}
}

// disturb takes the operation from its start to its completion.
func (tr *Trial) disturb(t *testing.T) {
	tr.args = tr.Operation.Prepare(t, tr)
	tr.newestBackup = map[string]string{"n1": slices.Max(tr.listBackups(t, "n1")), "n2": slices.Max(tr.listBackups(t, "n2"))}
	tr.command = tr.start(t, tr.Owner, tr.args...)
	tr.followers = []*command{tr.command}
	tr.command.await(t, "the held step", tr.isHeld)
	tr.awaitRunning(t)
	tr.Disturbance.Cause(t, tr)
	tr.release()

	record := tr.AwaitEnd(t)
	t.Logf("the operation is %s; error: %q; left: %q; continue: %q", record.State, record.Error, record.Left, record.Continue)
	state := record.State
	if !slices.Contains(tr.Want, state) {
		t.Errorf("the operation is %s, want one of %v", state, tr.Want)
	}
	for _, follower := range append(tr.followers, tr.start(t, tr.bystander(), "operation", "follow", tr.id)) {
		if err := follower.wait(t); (err == nil) != (state == api.OperationDone) {
			t.Errorf("the operation is %s, but %s ended with %v", state, follower.name, err)
		}
	}
	if state != api.OperationDone {
		tr.complete(t, record)
	}
	tr.call(t, tr.Operation.Verify)
	tr.call(t, tr.Disturbance.Verify)
}

// AwaitGivingWay waits for the failure of a command whose operation has given way. The command ends at the interruption, even if pgha
// resumes the operation.
func (tr *Trial) AwaitGivingWay(t *testing.T) {
	if len(tr.followers) > 0 && tr.command.wait(t) == nil {
		t.Error("the command reported success, although its operation has given way")
	}
	tr.followers = nil
}

// complete does what an operator does after an operation has ended early.
func (tr *Trial) complete(t *testing.T, record api.Operation) {
	if record.State == api.OperationInterrupted && record.Continue == "" {
		t.Fatal("the interrupted operation names no command that continues it")
	}
	// The cluster must recover by itself and be unchanged, unless a restore is unfinished or an import has its subscription.
	if tr.awaitIdle(t).Restoring == nil && tr.Operation.Kind != string(api.OpImport) {
		if tr.Operation.Kind != string(api.OpUpgrade) { // status warns until all nodes have the same version
			tr.AwaitHealthy(t)
		}
		tr.Model.Check(t, tr.dataNodes()...)
	}
	if record.Continue == "" {
		tr.MustRun(t, tr.Owner, tr.args...)
		return
	}
	line, _, _ := strings.Cut(record.Continue, " #")
	line = strings.Replace(line, " FILE", " "+tr.args[len(tr.args)-1], 1)
	t.Log(tr.shell(t, tr.Owner, line+" --yes"))
}

func (tr *Trial) call(t *testing.T, optional func(*testing.T, *Trial)) {
	if optional != nil {
		optional(t, tr)
	}
}

// bystander returns a data node other than the owner.
func (tr *Trial) bystander() string {
	if tr.Owner == tr.Primary {
		return tr.Replica
	}
	return tr.Primary
}
