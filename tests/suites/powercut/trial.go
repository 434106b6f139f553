package powercut

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// Timeout bounds an operation, and the recovery from its interruption.
const Timeout = 2 * clustertest.Timeout

// Trial is one run of an operation with one cut.
type Trial struct {
	*clustertest.Cluster
	Cut
	Model            *Model
	Primary, Replica string // before the operation
	// Hit means that the operation had reached the phase, and had not ended, when the power failed.
	Hit bool

	victim     string
	off        []string
	started    time.Time
	outputPath string
}

// Command returns an operation for CutPower that runs a program on a host.
func (tr *Trial) Command(t *testing.T, host, program string, args ...string) func(context.Context) error {
	tr.outputPath = filepath.Join(t.TempDir(), "output")
	return func(ctx context.Context) error {
		out, err := os.Create(tr.outputPath)
		if err != nil {
			return err
		}
		cmd := tr.Host(host).Command(ctx, program, args...)
		cmd.Stdout, cmd.Stderr = out, out
		return errors.Join(cmd.Run(), out.Close())
	}
}

func (tr *Trial) output() string {
	text, _ := os.ReadFile(tr.outputPath) // the command may not have started
	return string(text)
}

// CutPower runs the operation, and powers off the victim or all hosts at the planned moment.
func (tr *Trial) CutPower(t *testing.T, victim string, operation func(context.Context) error) {
	t.Helper()
	tr.victim, tr.started = victim, time.Now()
	ctx := clustertest.Within(t, Timeout)
	running, end := context.WithCancelCause(ctx)
	go func() { end(operation(ctx)) }()
	t.Cleanup(func() { <-running.Done() })
	poll.Holds(running, 2*time.Millisecond, 0, func() bool { return tr.Phase.reached(tr) })
	poll.Sleep(running, tr.Delay)
	if err := context.Cause(running); err != nil && !errors.Is(err, context.Canceled) {
		t.Fatalf("the operation failed before the cut: %v\n%s", err, tr.output())
	}
	clustertest.Must(t, tr.Host(victim).Freeze())
	tr.Hit = running.Err() == nil
	tr.flush(t)
	for _, host := range tr.Lab.Hosts() {
		if host.Name() == victim || tr.AllHosts && host.Alive() {
			tr.off = append(tr.off, host.Name())
		}
	}
	clustertest.Must(t, tr.PowerOff(tr.off...))
	t.Logf("cut %v %s after %q; flushed: %s; hit: %t; marker: %q",
		tr.off, tr.Delay.Round(time.Millisecond), tr.Phase.Name, tr.Flushed, tr.Hit, tr.read(DataDir+".unfinished"))
}

// flush writes the planned part of the frozen victim's unsynced data to its disks.
func (tr *Trial) flush(t *testing.T) {
	if tr.Flushed == Nothing {
		return
	}
	for i, disk := range slices.Concat(tr.glob("lib"), tr.glob("lib/"+filepath.Base(tablespaceDisk))) {
		f, err := os.CreateTemp(disk, ".flush")
		clustertest.Must(t, err)
		if i == 0 && tr.Flushed == DataDisk {
			err = unix.Syncfs(int(f.Fd()))
		}
		// The fsync of a new file commits the journal, but writes the contents of no other file.
		clustertest.Must(t, errors.Join(err, os.Remove(f.Name()), f.Sync(), f.Close()))
	}
}

// Boot powers on the hosts that the cut has hit, and starts pgha on each node. It reports whether all of them were nodes already.
func (tr *Trial) Boot(t *testing.T) (allNodes bool) {
	t.Helper()
	allNodes = true
	for _, name := range tr.off {
		clustertest.Must(t, tr.Host(name).PowerOn(clustertest.Within(t, Timeout)))
		state, err := config.LoadState(config.Paths{Lib: filepath.Join(tr.Host(name).Dir(), "lib")})
		if err != nil || state.Phase == config.PhasePreparing {
			allNodes = false
			continue
		}
		clustertest.Must(t, tr.Run(t.Context(), name))
	}
	return allNodes
}

// Repeat runs a command until it succeeds. pgha refuses commands until the lock of a dead daemon has expired.
func (tr *Trial) Repeat(t *testing.T, host string, args ...string) (out string) {
	t.Helper()
	ctx := clustertest.Within(t, Timeout)
	clustertest.Must(t, testbed.Until(ctx, "pgha "+args[0]+" to succeed", func() (err error) {
		out, err = tr.Pgha(ctx, host, args...)
		return err
	}))
	return out
}
