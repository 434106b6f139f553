package message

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

// Time formats a time in UTC, in a form that --to accepts.
func Time(t time.Time) string { return t.UTC().Format(timeLayout) }

// Bytes formats a size. A negative one counts as 0.
func Bytes(n int64) string { return config.FormatBytes(uint64(max(n, 0))) }

// LastCommit returns the clause ", last commit at TIME", or "" if the time is zero, which means unknown.
func LastCommit(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ", last commit at " + Time(at)
}

// JoinWarnings joins the warnings that are not empty.
func JoinWarnings(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(w string) bool { return w == "" }), "; ")
}

// ReportWarning prints a warning, unless it is empty.
func ReportWarning(report func(format string, args ...any), warning string) {
	if warning != "" {
		report("WARNING: %s", warning)
	}
}

// AsRefusal converts a pgBackRest error to a refusal, so that its message also reaches a caller on another node.
func AsRefusal(err error) error {
	if e, ok := errors.AsType[*pgbackrest.Error](err); ok {
		return cluster.Errorf(cluster.CodeUnavailable, "%s", e.Message)
	}
	return err
}

// NodeError adds the node's name to errors that lack it.
func NodeError(name string, err error) error {
	if errors.As(err, new(*cluster.Error)) || errors.Is(err, node.ErrUnresponsive) {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}
