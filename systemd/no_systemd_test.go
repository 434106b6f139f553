//go:build integration || full

package systemd

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Tests of systemd's behaviour use a real systemd. The test binary boots an empty container with the host's /usr and no network,
// and runs itself inside.
const insideEnv = "PGHA_TEST_INSIDE" // set in the container to the name of the test

// TestWithoutSystemd re-executes itself in a mount namespace with an empty /run, so the result does not depend on the host's init system.
func TestWithoutSystemd(t *testing.T) {
	if os.Getenv(insideEnv) == t.Name() {
		checkWithoutSystemd(t)
		return
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("unshare", "--mount", "sh", "-c", `mount -t tmpfs none /run && exec "$0" "$@"`,
		self, "-test.v", "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), insideEnv+"="+t.Name())
	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Errorf("%v\n%s", err, out)
	}
}

func checkWithoutSystemd(t *testing.T) {
	ctx := context.Background()
	if Available() {
		t.Fatal("systemd is available")
	}
	for name, do := range map[string]func() error{
		"Install":   func() error { return Install(ctx, Unit{Binary: "/usr/local/bin/pgha"}) },
		"Start":     func() error { return Start(ctx) },
		"Stop":      func() error { return Stop(ctx) },
		"Uninstall": func() error { return Uninstall(ctx) },
		"State":     func() error { _, err := State(ctx); return err },
	} {
		if err := do(); !errors.Is(err, ErrNoSystemd) {
			t.Errorf("%s: error is %v, want ErrNoSystemd", name, err)
		}
	}
	if got := WhyStopping(ctx); got != Unknown {
		t.Errorf("WhyStopping: %v", got)
	}
	state := filepath.Join(t.TempDir(), "units.json")
	if changes, err := Quiesce(ctx, state); changes != nil || err != nil {
		t.Errorf("Quiesce: %v, %v", changes, err)
	}
	if err := Restore(ctx, state); err != nil {
		t.Errorf("Restore: %v", err)
	}
	if _, err := os.Stat(UnitPath); err == nil {
		t.Error("a unit file was written")
	}
}
