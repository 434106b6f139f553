//go:build integration || full

package procstat

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestDemandIncludesChildren(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done & wait")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	pid := cmd.Process.Pid
	defer func() {
		_ = syscall.Kill(-pid, syscall.SIGKILL)
		_ = cmd.Wait()
	}()
	wait.Until(t, "the demand of the busy child", func() bool {
		d, err := ReadDemand(pid)
		return err == nil && d.Runnable && d.CPU >= 50*time.Millisecond
	})
	if err := syscall.Kill(-pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "no demand from stopped processes", func() bool {
		d, err := ReadDemand(pid)
		return err == nil && !d.Runnable
	})
}
