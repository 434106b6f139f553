package restore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// timeLayout formats times so that they are also valid input.
const timeLayout = "2006-01-02 15:04:05-07"

func formatTime(t time.Time) string { return t.UTC().Format(timeLayout) }

func formatBytes(n int64) string { return config.FormatBytes(uint64(max(n, 0))) }

func formatLastCommit(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ", last commit at " + formatTime(at)
}

func joinWarnings(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(w string) bool { return w == "" }), "; ")
}

func reportWarning(report func(format string, args ...any), warning string) {
	if warning != "" {
		report("WARNING: %s", warning)
	}
}

// asRefusal converts a pgBackRest error to a refusal, so that its message also reaches a caller on another node.
func asRefusal(err error) error {
	if e, ok := errors.AsType[*pgbackrest.Error](err); ok {
		return cluster.Errorf(cluster.CodeUnavailable, "%s", e.Message)
	}
	return err
}

// wrapNodeError adds the node's name to errors that lack it.
func wrapNodeError(name string, err error) error {
	if errors.As(err, new(*cluster.Error)) || errors.Is(err, node.ErrUnresponsive) {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}
