//go:build integration || full

package supervisor

import (
	"os"
	"slices"
	"testing"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/wait"
)

// A daemon that a child started in its own session inherits our marker but must not be touched.
func TestDaemonOfAChildIsLeftAlone(t *testing.T) {
	s := testSpec(t, `setsid sleep 600 & while :; do sleep 0.05; done`)
	s.KillGroup = true
	p, _ := startProcess(t, s)
	pid, daemon := p.Status().PID, 0
	wait.Until(t, "the daemon", func() bool {
		for _, m := range markedPIDs(t, s.Marker) {
			if st, err := procstat.Read(m); err == nil && st.Session == m && m != pid {
				if args, err := readCmdline(m); err == nil && slices.Equal(args, []string{"sleep", "600"}) {
					daemon = m
				}
			}
		}
		return daemon != 0
	})
	stopProcess(t, p)
	if !isAlive(daemon) {
		t.Fatal("stop ended the daemon of the child")
	}
	s.Args = []string{"-c", loopScript}
	next, _ := startProcess(t, s)
	if st := next.Status(); st.Adopted || st.PID == daemon {
		t.Errorf("status %+v", st)
	}
	if !isAlive(daemon) {
		t.Error("the scan ended the daemon of the child")
	}
}

func TestAdoptionOfAnotherUsersProcess(t *testing.T) {
	s := testSpec(t, loopScript)
	s.User, s.KillGroup = &User{UID: 12345, GID: 12345}, true
	p, _ := startProcess(t, s)
	pid := p.Status().PID
	for _, file := range []string{"with", "without"} {
		if err := p.Detach(); err != nil {
			t.Fatal(err)
		}
		if file == "without" {
			if err := os.Remove(s.file(".pid")); err != nil {
				t.Fatal(err)
			}
		}
		mustStart(t, p)
		if st := p.Status(); st.PID != pid || !st.Adopted {
			t.Errorf("%s pid file: status %+v, want pid %d adopted", file, st, pid)
		}
	}
	if err := p.Detach(); err != nil {
		t.Fatal(err)
	}
	s.User = nil
	p, _ = startProcess(t, s)
	if st := waitState(t, p, Running); st.PID == pid || isAlive(pid) {
		t.Errorf("process of the wrong user: status %+v, alive %v", st, isAlive(pid))
	}
}

// A helper of a child may be the same program in a session of its own.
func TestHelperOfALeftoverIsLeftAlone(t *testing.T) {
	s := testSpec(t, `setsid /bin/sh -c '`+loopScript+`' & echo ready; `+loopScript)
	pid := spawnWithoutPIDFile(t, s)
	helper := 0
	wait.Until(t, "the helper", func() bool {
		for _, m := range markedPIDs(t, s.Marker) {
			args, err := readCmdline(m)
			if st, serr := procstat.Read(m); err == nil && serr == nil && st.Session == m &&
				m != pid && len(args) > 0 && args[0] == "/bin/sh" {
				helper = m
			}
		}
		return helper != 0
	})
	p, _ := startProcess(t, s)
	if st := p.Status(); st.PID != pid || !st.Adopted {
		t.Errorf("status %+v, want pid %d adopted", st, pid)
	}
	if !isAlive(helper) {
		t.Error("the helper was ended")
	}
}
