package config

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
)

// maxSetupLog is the size above which the next command empties the setup log. Automation may run pgha up every few minutes.
const maxSetupLog = 256 << 10

// Each line of the setup log has a time, one of these kinds, and a text.
const (
	setupStart  = "start" // the text is the process ID and the command
	setupStep   = "step"
	setupDone   = "done"
	setupFailed = "failed"
)

// SetupLog is the file that setup commands lock, and in which the holder records its steps. It lies outside of the node's
// directories, which a refused command must not create and which a reset removes.
func (p Paths) SetupLog() string { return p.Run + ".setup" }

// SetupLock is held by the only command that may set up or reset this host. It is released when the process exits.
type SetupLock struct {
	file     *os.File
	lastStep string
}

// LockSetup waits for the setup lock until ctx is done, and calls onWait repeatedly meanwhile. command must not contain a secret.
func LockSetup(ctx context.Context, p Paths, command string, onWait func()) (*SetupLock, error) {
	f, err := os.OpenFile(p.SetupLog(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	for {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			break
		}
		onWait()
		if !poll.Sleep(ctx, 200*time.Millisecond) {
			err = context.Cause(ctx)
			break
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("wait for another pgha init or join on this host: %w", err), f.Close())
	}
	if info, err := f.Stat(); err == nil && info.Size() > maxSetupLog {
		_ = f.Truncate(0) // a longer log does no harm
	}
	l := &SetupLock{file: f}
	l.record(setupStart, fmt.Sprintf("%d %s", os.Getpid(), command))
	return l, nil
}

// RecordStep adds a step to the log, unless it repeats the last one.
func (l *SetupLock) RecordStep(text string) {
	if text != l.lastStep {
		l.lastStep = text
		l.record(setupStep, text)
	}
}

// Release records the command's result and releases the lock.
func (l *SetupLock) Release(result error) {
	if result == nil {
		l.record(setupDone, "see pgha status")
	} else {
		l.record(setupFailed, result.Error())
	}
	_ = l.file.Close()
}

// record ignores errors: a full /run must not end a restore.
func (l *SetupLock) record(kind, text string) {
	fmt.Fprintln(l.file, time.Now().UTC().Format(time.RFC3339), kind, strings.ReplaceAll(text, "\n", "; "))
}

// SetupRun is one command in the setup log.
type SetupRun struct {
	Command, PID string
	Steps        []string
	Running      bool
	Failure      string
}

// LastSetup returns the last setup command since the host has booted, or the zero value if the log is missing or unreadable.
func LastSetup(p Paths) (run SetupRun) {
	f, err := os.Open(p.SetupLog())
	if err != nil {
		return run
	}
	defer func() { _ = f.Close() }()
	locked := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil
	log, _ := io.ReadAll(f)
	for line := range strings.Lines(string(log)) {
		_, entry, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch kind, text, _ := strings.Cut(entry, " "); kind {
		case setupStart:
			pid, command, _ := strings.Cut(text, " ")
			run = SetupRun{Command: command, PID: pid, Running: true}
		case setupStep:
			run.Steps = append(run.Steps, text)
		case setupDone:
			run.Running = false
		case setupFailed:
			run.Running, run.Failure = false, text
		}
	}
	if run.Running && !locked {
		run.Running, run.Failure = false, "its process was killed"
	}
	return run
}
