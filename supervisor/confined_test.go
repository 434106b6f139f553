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
	"pgha/tests/kit/wait"
)

func assertConfinement(t *testing.T, st Status, level confine.Level) {
	t.Helper()
	if st.Confinement == nil || st.Confinement.Level != level {
		t.Errorf("confinement is %+v, want %s", st.Confinement, level)
	}
}

func TestConfinedChild(t *testing.T) {
	s := testSpec(t, "id -u; grep -E 'CapBnd|NoNewPrivs|Seccomp:' /proc/self/status; "+loopScript)
	s.Confine = &confine.Policy{Profile: confine.Database}
	s.User = &User{UID: 61002, GID: 61003}
	p, logs := startProcess(t, s)
	assertConfinement(t, p.Status(), confine.Full)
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
	adopter, _ := startProcess(t, s)
	if got := adopter.Status(); got.PID != pid || !got.Adopted {
		t.Errorf("status %+v, want pid %d adopted", got, pid)
	}
	if d := cmp.Diff(st.Confinement, adopter.Status().Confinement); d != "" {
		t.Errorf("confinement before and after the adoption:\n%s", d)
	}
	stopProcess(t, adopter)
	if c := adopter.Status().Confinement; c != nil {
		t.Errorf("what does not run is confined: %+v", c)
	}
}

// An unconfined child of an older version is adopted as is, and confined at its next start.
func TestUnconfinedLeftoverIsAdopted(t *testing.T) {
	s := testSpec(t, loopScript)
	previous, _ := startProcess(t, s)
	pid := previous.Status().PID
	if err := previous.Detach(); err != nil {
		t.Fatal(err)
	}
	s.Confine = &confine.Policy{Profile: confine.Proxy}
	p, _ := startProcess(t, s)
	if st := p.Status(); st.PID != pid || !st.Adopted {
		t.Fatalf("status %+v, want pid %d adopted", st, pid)
	}
	assertConfinement(t, p.Status(), confine.None)
	if err := p.Restart(t.Context(), "test"); err != nil {
		t.Fatal(err)
	}
	assertConfinement(t, p.Status(), confine.Full)
}

// The scan must also recognize the shim, which is left behind if the supervisor dies right after the fork.
func TestConfinedIsFoundWithoutItsPIDFile(t *testing.T) {
	s := testSpec(t, loopScript)
	s.Confine = &confine.Policy{Profile: confine.Database}
	previous, _ := startProcess(t, s)
	pid := previous.Status().PID
	if err := errors.Join(previous.Detach(), os.Remove(s.file(".pid"))); err != nil {
		t.Fatal(err)
	}
	p, _ := startProcess(t, s)
	if st := p.Status(); st.PID != pid || !st.Adopted {
		t.Fatalf("status %+v, want pid %d adopted", st, pid)
	}
	assertConfinement(t, p.Status(), confine.Partial) // file system restrictions are not recorded

	_, argv, err := s.Confine.Start(s.Path, s.Args)
	if err != nil || !sameArgv(argv, nil, s) || !sameProgram(argv, s.Path) {
		t.Errorf("the shim's command line %q is not taken for the child's, %v", argv, err)
	}
}

func TestConfinedExecFailureIsReported(t *testing.T) {
	s := testSpec(t, "")
	s.Confine = &confine.Policy{Profile: confine.Database}
	s.Path, s.Args = filepath.Join(t.TempDir(), "missing"), nil
	p, _ := startProcess(t, s)
	wait.Until(t, "the reason", func() bool { return strings.Contains(p.Status().Reason, "execute "+s.Path+": no such file") })
}
