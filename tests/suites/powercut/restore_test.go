//go:build full

package powercut

import (
	"crypto/rand"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

var overwriteReplay = Writes("replay", DataDir+"/backup_label.old")

var overwrite = Operation{
	Name:            "overwrite",
	DiscardsCommits: true,
	Phases:          []Phase{Writes("copy", DataDir+"/backup.manifest"), overwriteReplay, Writes("end", DataDir+"/pgha.restored")},
	Run: func(t *testing.T, tr *Trial) {
		interruptRestore(t, tr, append(makeMistake(t, tr), "--discard"))
	},
}

// makeMistake commits a change that the model does not keep, and returns the command that restores the state before it.
func makeMistake(t *testing.T, tr *Trial) (args []string) {
	t.Helper()
	point := rand.Text()
	tr.AwaitRestorable(t, tr.Primary)
	tr.Repeat(t, tr.Primary, "backup", "point", point)
	tr.Model.Change(t, tr.Primary)
	tr.Model.Version--
	args = []string{"restore", "--yes", "--to", "point:" + point}
	tr.Repeat(t, tr.Primary, append(args, "--dry-run")...) // a restore check may be running
	return args
}

// interruptRestore cuts the primary's power during a restore to the model's version. In odd variants, pgha must resume by itself.
func interruptRestore(t *testing.T, tr *Trial, args []string) {
	t.Helper()
	tr.CutPower(t, tr.Primary, tr.Command(t, tr.Primary, installed, args...))
	tr.Boot(t)
	ctx := clustertest.Within(t, Timeout)
	clustertest.Must(t, testbed.Until(ctx, "the end of the restore", func() error {
		s, err := tr.WaitStatus(ctx, tr.Primary, "a cluster that is healthy or waits for the operator", func(s api.Status) bool {
			return s.Restoring == nil && s.Health == api.Healthy || s.Restoring != nil && tr.Variant%2 == 0
		})
		if err == nil && s.Restoring != nil {
			_, err = tr.Pgha(ctx, tr.Primary, args...)
		}
		return err
	}))
	tr.AwaitHealthy(t)
	if !tr.Model.IsCurrent(t) {
		t.Log("the restore had not begun, or was cancelled")
		tr.Repeat(t, tr.Primary, args...)
	}
}
