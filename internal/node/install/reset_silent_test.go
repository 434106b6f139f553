//go:build integration || full

package install

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"pgha/internal/model/config"
	"pgha/tests/wait"
)

// TestStopSilentDaemon: a daemon that does not serve its socket yet is stopped
// too; its data must not be moved away under it.
func TestStopSilentDaemon(t *testing.T) {
	p := config.Paths{Run: t.TempDir()}
	if err := stopDaemon(t.Context(), p); err != nil {
		t.Errorf("without a daemon: %v", err)
	}
	cmd := exec.Command("flock", "--no-fork", p.Lock(), "sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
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
	if err := <-ended; err == nil {
		t.Error("it was not ended by a signal")
	}
}
