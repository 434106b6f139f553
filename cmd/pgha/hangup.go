package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
	program "pgha/internal/base/run"
)

// hangups receives SIGHUP after outliveTerminal.
var hangups = make(chan os.Signal, 1)

// outliveTerminal lets this process and its future children continue after their terminal or the reader of their output is gone.
// A command that works outside of the daemon calls it once the operator has confirmed. SIGINT and SIGTERM still cancel.
func outliveTerminal() {
	signal.Notify(hangups, syscall.SIGHUP)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // unlike signal.Ignore, this is not inherited
	program.DetachChildren()
}

// confirmAndOutlive calls confirm and then outliveTerminal.
func confirmAndOutlive(ctx context.Context, yes bool, question string) error {
	err := confirm(ctx, yes, question)
	if err == nil {
		outliveTerminal()
	}
	return err
}

// isTerminalLost also sees an SSH connection without a terminal, whose loss sends no signal and only closes the pipes.
func isTerminalLost() bool {
	stderr := []unix.PollFd{{Fd: int32(unix.Stderr)}}
	_, err := unix.Poll(stderr, 0)
	return len(hangups) > 0 || err == nil && stderr[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}

// reportLostTerminal has the daemon notify the end of a request's operation if this process can no longer show it.
func reportLostTerminal(ctx context.Context, requestID string) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go poll.Holds(ctx, 500*time.Millisecond, 0, func() bool {
		return isTerminalLost() && localClient().MarkUnwatched(ctx, requestID) == nil
	})
	return stop
}
