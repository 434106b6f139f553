//go:build integration || full

package supervisor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/supervisor/confine"
)

// fully is the state of a child whose whole policy is in force.
func fully(t *testing.T, st Status, level confine.Level) {
	t.Helper()
	if st.Confinement == nil || st.Confinement.Level != level {
		t.Errorf("confinement is %+v, want %s", st.Confinement, level)
	}
}

func TestConfinedChild(t *testing.T) {
	s := testSpec(t, "id -u; grep -E 'CapBnd|NoNewPrivs|Seccomp:' /proc/self/status; "+forever)
	s.Confine = &confine.Policy{Profile: confine.Database}
	s.User = &User{UID: 61002, GID: 61003}
	p, logs := started(t, s)
	fully(t, p.Status(), confine.Full)
	for _, line := range []string{"61002", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2"} {
		waitOutput(t, logs, line)
	}
	pid := p.Status().PID
	if mark, _ := readMarker(pid, s.Marker); mark != markerSame {
		t.Error("it does not carry the marker")
	}
	st := p.Status()
	if err := p.Detach(); err != nil {
		t.Fatal(err)
	}
	again, _ := started(t, s)
	if now := again.Status(); now.PID != pid || !now.Adopted {
		t.Errorf("status %+v, want pid %d adopted", now, pid)
	}
	if d := cmp.Diff(st.Confinement, again.Status().Confinement); d != "" {
		t.Errorf("confinement before and after the adoption:\n%s", d)
	}
	stop(t, again)
	if c := again.Status().Confinement; c != nil {
		t.Errorf("what does not run is confined: %+v", c)
	}
}

// TestUnconfinedLeftoverIsAdopted: an earlier program did not confine its
// children. They are taken over as they are; what is started next is confined.
func TestUnconfinedLeftoverIsAdopted(t *testing.T) {
	s := testSpec(t, forever)
	before, _ := started(t, s)
	pid := before.Status().PID
	if err := before.Detach(); err != nil {
		t.Fatal(err)
	}
	s.Confine = &confine.Policy{Profile: confine.Proxy}
	p, _ := started(t, s)
	if st := p.Status(); st.PID != pid || !st.Adopted {
		t.Fatalf("status %+v, want pid %d adopted", st, pid)
	}
	fully(t, p.Status(), confine.None)
	if err := p.Restart(t.Context(), "test"); err != nil {
		t.Fatal(err)
	}
	fully(t, p.Status(), confine.Full)
}

// TestConfinedIsFoundWithoutItsPIDFile finds the shim too, which a supervisor may
// leave behind that dies right after the fork.
func TestConfinedIsFoundWithoutItsPIDFile(t *testing.T) {
	s := testSpec(t, forever)
	s.Confine = &confine.Policy{Profile: confine.Database}
	before, _ := started(t, s)
	pid := before.Status().PID
	if err := errors.Join(before.Detach(), os.Remove(s.file(".pid"))); err != nil {
		t.Fatal(err)
	}
	p, _ := started(t, s)
	if st := p.Status(); st.PID != pid || !st.Adopted {
		t.Fatalf("status %+v, want pid %d adopted", st, pid)
	}
	fully(t, p.Status(), confine.Partial) // that there are files of its own is not recorded

	_, argv, err := s.Confine.Start(s.Path, s.Args)
	if err != nil || !sameArgv(argv, nil, s) || !sameProgram(argv, s.Path) {
		t.Errorf("the shim's command line %q is not taken for the child's, %v", argv, err)
	}
}

func TestConfinedProgramThatCannotRun(t *testing.T) {
	s := testSpec(t, "")
	s.Confine = &confine.Policy{Profile: confine.Database}
	s.Path, s.Args = filepath.Join(t.TempDir(), "missing"), nil
	p, _ := started(t, s)
	waitFor(t, "the reason", func() bool { return strings.Contains(p.Status().Reason, "execute "+s.Path+": no such file") })
}
