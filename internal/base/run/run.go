// Package run starts child programs and collects their output. Long-running services belong to package supervisor.
package run

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/internal/base/pace"
)

const (
	// maxOutput is the default limit of a [Buffer]. For a damaged database, pg_amcheck prints a line per row.
	maxOutput = 4 << 20
	// maxEnd is how much a full [Buffer] retains of the end of the output.
	maxEnd = 32 << 10
	// waitDelay ends the wait for pipes that the program's own children keep open.
	waitDelay = 5 * time.Second
)

var detached atomic.Bool

// DetachChildren gives each later program a session of its own, so that only its context ends it, and no signal of the terminal.
// Ignoring SIGHUP would not suffice: pgBackRest and PostgreSQL install their own handlers.
func DetachChildren() { detached.Store(true) }

// Command prepares a program that inherits the environment, except for the variables of locales, Python, PostgreSQL and its tools.
func Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = childEnvironment()
	cmd.WaitDelay = waitDelay
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: detached.Load()}
	return cmd
}

// Isolated prepares a program that runs in / and has only the variables in env. If user is nil, the user does not change.
func Isolated(ctx context.Context, user *syscall.Credential, env []string, path string, args ...string) *exec.Cmd {
	cmd := Command(ctx, path, args...)
	cmd.Env = append([]string{}, env...) // nil would inherit
	cmd.Dir = "/"
	cmd.SysProcAttr.Credential = user
	return cmd
}

// StopGently makes the end of cmd's context send SIGTERM, and SIGKILL only after grace.
func StopGently(cmd *exec.Cmd, grace time.Duration) {
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = grace
}

// Result holds the first 4 MB of each stream of a program.
type Result struct {
	Stdout, Stderr string
	Truncated      bool // Stdout is incomplete
}

// Capture runs cmd and collects the streams that have no writer yet. It returns them on failure too. The error wraps that of
// [exec.Cmd.Run] and quotes an [Excerpt]; the caller names the program.
func Capture(cmd *exec.Cmd) (Result, error) { return capture(cmd, cmd.Run) }

// CaptureWork is like [Capture] for a program whose work grows with the data. It uses [pace.RunCommand] with the command's context.
func CaptureWork(ctx context.Context, cmd *exec.Cmd) (Result, error) {
	return capture(cmd, func() error { return pace.RunCommand(ctx, cmd) })
}

func capture(cmd *exec.Cmd, run func() error) (Result, error) {
	var stdout, stderr Buffer
	cmd.Stdout = cmp.Or[io.Writer](cmd.Stdout, &stdout)
	cmd.Stderr = cmp.Or[io.Writer](cmd.Stderr, &stderr)
	err := run()
	out := Result{stdout.String(), stderr.String(), stdout.Truncated}
	if err == nil {
		return out, nil
	}
	if text := Excerpt(stdout.WithEnd() + "\n" + stderr.WithEnd()); text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	return out, err
}

// Output runs a [Command] and returns its standard output, also on failure. Output beyond the limit is a failure.
func Output(ctx context.Context, path string, args ...string) (string, error) {
	out, err := Capture(Command(ctx, path, args...))
	if err == nil && out.Truncated {
		err = fmt.Errorf("more than %d bytes of output", maxOutput)
	}
	if err != nil {
		return out.Stdout, fmt.Errorf("run %s: %w", filepath.Base(path), err)
	}
	return out.Stdout, nil
}

// Buffer retains the start of a program's output, and its end for an error message.
type Buffer struct {
	Max       int  // in bytes; 4 MB when 0
	Truncated bool // bytes were discarded
	data, end []byte
}

// Write discards the bytes beyond the limit and never fails.
func (b *Buffer) Write(p []byte) (int, error) {
	keep := min(len(p), cmp.Or(b.Max, maxOutput)-len(b.data))
	b.Truncated = b.Truncated || keep < len(p)
	b.data = append(b.data, p[:keep]...)
	b.end = append(b.end, p[keep:]...)
	b.end = b.end[max(0, len(b.end)-maxEnd):]
	return len(p), nil
}

// String returns the bytes within the limit.
func (b *Buffer) String() string { return string(b.data) }

// WithEnd returns the bytes within the limit and the last ones beyond it, where a program reports its failure.
func (b *Buffer) WithEnd() string {
	if len(b.end) < maxEnd {
		return string(b.data) + string(b.end)
	}
	return string(b.data) + "\n" + string(b.end)
}
