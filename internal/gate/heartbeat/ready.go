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

// Log is how the heart writes what the daemon takes into its own log, see [ParseLine].
func Log(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey { // the daemon's log has it
			return slog.Attr{}
		}
		return a
	}}))
}

// ParseLine reads a line of it. Any other is the runtime's, which has something to say
// when the process ends in an accident.
func ParseLine(line string) (slog.Level, string) {
	var level slog.Level
	first, rest, _ := strings.Cut(line, " ")
	name, ok := strings.CutPrefix(first, "level=")
	if !ok || level.UnmarshalText([]byte(name)) != nil {
		return slog.LevelWarn, line
	}
	return level, strings.TrimPrefix(rest, "msg=")
}

// BeReady keeps the memory of this process from being swapped out, and gives it priority
// where it may: an answer that comes late may cost a failover.
func BeReady(log *slog.Logger) {
	debug.FreeOSMemory() // what the rest of the program has left behind at its start would be kept, too
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		log.Debug("cannot keep memory from being swapped out", "err", err)
	}
	// All threads: the process leads a group of its own.
	if err := errors.Join(unix.Setpriority(unix.PRIO_PGRP, 0, priority.Nice), priority.RaiseSession()); err != nil {
		log.Debug("cannot get priority", "err", err)
	}
}
