package heartbeat

import (
	"errors"
	"io"
	"log/slog"
	"runtime/debug"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/priority"
)

// NewLogger returns the logger of the heartbeat process. The daemon forwards its output; see [ParseLogLine].
func NewLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey { // the daemon adds the time
			return slog.Attr{}
		}
		return a
	}}))
}

// ParseLogLine parses a line from [NewLogger]. Any other line is crash output of the Go runtime and becomes a warning.
func ParseLogLine(line string) (slog.Level, string) {
	var level slog.Level
	first, rest, _ := strings.Cut(line, " ")
	name, ok := strings.CutPrefix(first, "level=")
	if !ok || level.UnmarshalText([]byte(name)) != nil {
		return slog.LevelWarn, line
	}
	return level, strings.TrimPrefix(rest, "msg=")
}

// TuneProcess locks the process's memory and raises its priority if permitted, because a late reply can cause a failover.
func TuneProcess(log *slog.Logger) {
	debug.FreeOSMemory() // avoid locking garbage from package initialization
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		log.Debug("cannot keep memory from being swapped out", "err", err)
	}
	// This covers all threads, because the process leads its own group.
	if err := errors.Join(unix.Setpriority(unix.PRIO_PGRP, 0, priority.Nice), priority.RaiseSession()); err != nil {
		log.Debug("cannot raise the process priority", "err", err)
	}
}
