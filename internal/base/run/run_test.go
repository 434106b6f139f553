package run

import (
	"errors"
	"os/exec"
	"testing"
)

func TestOutput(t *testing.T) {
	t.Setenv("LC_ALL", "de_DE.UTF-8")
	if out, err := Output(t.Context(), "sh", "-c", "echo $LC_ALL; echo noise >&2"); out != "C.UTF-8\n" || err != nil {
		t.Errorf("locale: %q, %v", out, err)
	}
	_, err := Output(t.Context(), "/bin/sh", "-c", "echo start; yes '' | head -c 5000000 >&2; echo cause >&2; exit 3")
	const want = "run sh: exit status 3: start; cause"
	if _, ok := errors.AsType[*exec.ExitError](err); !ok || err.Error() != want {
		t.Errorf("failure: %v, want %s", err, want)
	}
	if out, err := Output(t.Context(), "seq", "700000"); len(out) != maxOutput || err == nil {
		t.Errorf("too much output: %d bytes, error %v", len(out), err)
	}
}

func TestIsolatedInheritsNothing(t *testing.T) {
	t.Setenv("INHERITED", "yes")
	out, err := Capture(Isolated(t.Context(), nil, nil, "/bin/sh", "-c", `echo "$PWD$INHERITED"`))
	if out.Stdout != "/\n" || err != nil {
		t.Errorf("%q, %v", out.Stdout, err)
	}
}
