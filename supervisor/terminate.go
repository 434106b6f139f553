package supervisor

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"
)

// Terminate sends sig and waits until the process is gone.
func Terminate(ctx context.Context, pid int, sig syscall.Signal, timeout time.Duration) error {
	if err := syscall.Kill(pid, sig); err != nil {
		if errors.Is(err, syscall.ESRCH) {
			return nil
		}
		return fmt.Errorf("signal process %d: %w", pid, err)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if err := syscall.Kill(pid, 0); errors.Is(err, syscall.ESRCH) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("process %d did not exit within %s", pid, timeout)
		case <-time.After(100 * time.Millisecond):
		}
	}
}
