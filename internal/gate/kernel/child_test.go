//go:build full

package kernel

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// The test binary re-executes itself as a daemon that opens the gate. childEnv selects the mode.
const (
	childEnv = "PGHA_GATE_TEST_CHILD"
	// childOpens opens the gate for childLeaseTTL, prints a line, and blocks.
	childOpens = "opens"
	// childStops suspends itself between computing the timeout and sending it.
	childStops = "stops"

	childLeaseTTL = 4 * time.Second
	childNS       = 3 // file descriptor of the namespace
)

func TestMain(m *testing.M) {
	mode := os.Getenv(childEnv)
	if mode == "" {
		os.Exit(m.Run())
	}
	if err := runChild(mode); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func runChild(mode string) error {
	ctx := context.Background()
	k, err := New(slog.New(slog.DiscardHandler), testPort, InNetNS(childNS))
	if err != nil {
		return err
	}
	until := deadlineIn(childLeaseTTL)
	if mode == childStops {
		k.beforeSend = func() {
			// Another thread may receive the signal, so this thread must wait until the process has been stopped.
			continued := make(chan os.Signal, 1)
			signal.Notify(continued, unix.SIGCONT)
			fmt.Println("stopping, until", until.Wall)
			if err := unix.Kill(os.Getpid(), unix.SIGSTOP); err != nil {
				fmt.Println("stop:", err)
			}
			<-continued
		}
	}
	if err := k.Open(ctx, Owner, until); err != nil {
		return err
	}
	fmt.Println("open, until", until.Wall)
	if mode == childOpens {
		for {
			time.Sleep(longTTL) // without cgo, the runtime would end an empty select as a deadlock
		}
	}
	return nil
}

// startChild starts the daemon and waits for its first line.
func (h *host) startChild(mode, line string) (cmd *exec.Cmd, out *bufio.Reader, until time.Time) {
	h.t.Helper()
	cmd = exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), childEnv+"="+mode)
	cmd.Stderr = h.t.Output()
	ns, err := unix.Dup(int(h.ns))
	must.Succeed(h.t, err)
	f := os.NewFile(uintptr(ns), "netns")
	cmd.ExtraFiles = []*os.File{f}
	stdout, err := cmd.StdoutPipe()
	must.Succeed(h.t, err)
	must.Succeed(h.t, cmd.Start())
	must.Succeed(h.t, f.Close())
	h.t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	})
	out = bufio.NewReader(stdout)
	got, err := out.ReadString('\n')
	must.Succeed(h.t, err)
	var wall int64
	if _, err := fmt.Sscanf(got, line+", until %d\n", &wall); err != nil {
		h.t.Fatalf("the child says %q: %v", got, err)
	}
	return cmd, out, time.Unix(0, wall)
}

// waitStopped waits until every thread of the process has stopped.
func waitStopped(t *testing.T, pid int) {
	t.Helper()
	wait.Until(t, "the child has stopped", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		must.Succeed(t, err)
		_, fields, _ := strings.Cut(string(stat), ") ")
		return strings.HasPrefix(fields, "T")
	})
}

func TestGateClosesWithoutDaemon(t *testing.T) {
	for _, sig := range []unix.Signal{unix.SIGKILL, unix.SIGSTOP} {
		t.Run(unix.SignalName(sig), func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			cmd, _, until := h.startChild(childOpens, "open")
			must.Succeed(t, cmd.Process.Signal(sig))
			if sig == unix.SIGKILL {
				_ = cmd.Wait()
			} else {
				waitStopped(t, cmd.Process.Pid)
			}
			sessions := h.connectAll()
			for _, s := range sessions {
				s.mustRoundTrip()
			}
			h.waitClosed()
			if now := time.Now(); now.Before(until.Add(-time.Second)) {
				t.Errorf("the gate shut %v too soon", until.Sub(now))
			}
			h.expectAllDropped(sessions)
			wait.Until(t, "the element is gone", func() bool { return h.state().Role == "" })
		})
	}
}

// The element is added too late but with its full timeout, so only the guard keeps the gate closed.
func TestGuardBlocksLateOpen(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	cmd, out, until := h.startChild(childStops, "stopping")
	waitStopped(t, cmd.Process.Pid)
	wait.Until(t, "the promise has run out", func() bool { return time.Now().After(until) })
	must.Succeed(t, cmd.Process.Signal(unix.SIGCONT))
	if _, err := out.ReadString('\n'); err != nil {
		t.Fatalf("the child did not open the gate: %v", err)
	}
	if s := h.state(); s.Role != Owner || s.Open || s.Remaining != 0 {
		t.Errorf("state is %+v, want an owner's element, and shut", s)
	}
	h.expectDialDropped(h.routes[0])
	if h.state().Role != Owner {
		t.Fatal("the element ran out during the test: it shows nothing")
	}
	must.Succeed(t, cmd.Wait())
	// A new promise opens it again.
	h.open(Owner, longTTL)
	h.connect(h.routes[0]).mustRoundTrip()
}
