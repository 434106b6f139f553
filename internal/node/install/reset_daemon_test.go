//go:build integration || full

package install

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"pgha/internal/model/config"
	"pgha/tests/kit/wait"
)

// A daemon that does not serve its socket yet must also be stopped before its data is moved.
func TestStopUnresponsiveDaemon(t *testing.T) {
	p := config.Paths{Run: t.TempDir()}
	if err := stopDaemon(t.Context(), p); err != nil {
		t.Errorf("without a daemon: %v", err)
	}
	cmd := exec.Command("flock", "--no-fork", p.Lock(), "sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	wait.Until(t, "the lock is held", func() bool {
		unlock, err := config.LockDaemon(p)
		if err == nil {
			unlock()
		}
		return err != nil
	})
	if err := os.WriteFile(p.Lock(), fmt.Appendln(nil, cmd.Process.Pid), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := stopDaemon(t.Context(), p); err != nil {
		t.Error(err)
	}
	if err := <-exited; err == nil {
		t.Error("it was not ended by a signal")
	}
}
