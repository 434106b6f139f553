package postgres

import (
	"regexp"
	"time"

	"pgha/internal/base/age"
)

const (
	// A replica retries every 5 s. It is stuck if its errors span minStuckDuration and the latest is at most maxStuckErrorAge
	// old. Patroni repairs most such replicas sooner.
	minStuckDuration, maxStuckErrorAge = 20 * time.Second, 15 * time.Second
	logTimeLayout                      = "2006-01-02 15:04:05.000"
)

// stuckReplicaPattern matches the errors that a replica logs when it can never get the WAL that it needs.
var stuckReplicaPattern = regexp.MustCompile(`requested WAL segment \S+ has already been removed` +
	`|requested starting point \S+ on timeline \d+ is not in this server's history` +
	`|requested starting point \S+ is ahead of the WAL flush position of this server \S+` +
	`|highest timeline \d+ of the primary is behind recovery timeline \d+` +
	`|new timeline \d+ forked off current database system timeline \d+ before current recovery point \S+` +
	// PostgreSQL logs these once at the end of its own WAL, but repeats them if the primary's WAL does not continue it.
	`|record with incorrect prev-link \S+ at \S+|invalid resource manager ID \d+ at \S+` +
	`|incorrect resource manager data checksum in record at \S+` +
	// A truncated file of its own WAL stays short, although the replica receives it again.
	`|could not read from (?:WAL|log) segment \w+, [^:]*: read \d+ of \d+` +
	`|database system identifier differs between the primary and standby`)

// StuckReplicaReason returns PostgreSQL's message explaining why a replica can no longer follow its primary, or "" if it still may.
func StuckReplicaReason(serverLog string, now time.Time) string {
	var first, last time.Time
	reason := ""
	for _, l := range ParseLogLines(serverLog) {
		at, err := time.Parse(logTimeLayout, l.At) // PostgreSQL logs in UTC
		match := stuckReplicaPattern.FindString(l.Text)
		if err != nil || match == "" || !age.Within(at, now, time.Minute) {
			continue
		}
		if first.IsZero() {
			first = at
		}
		last, reason = at, match
	}
	if reason == "" || last.Sub(first) < minStuckDuration || now.Sub(last) > maxStuckErrorAge {
		return ""
	}
	return reason
}

// streamErrorPattern matches the errors with which a WAL receiver ends.
var streamErrorPattern = regexp.MustCompile(`primary server|WAL stream|libpqwalreceiver|walreceiver due to timeout`)

// StreamError returns the last error of a replica's WAL receiver within the past minute, or "".
func StreamError(serverLog string, now time.Time) (text string) {
	for _, l := range ParseLogLines(serverLog) {
		at, err := time.Parse(logTimeLayout, l.At)
		failed := l.Severity == "FATAL" || l.Severity == "ERROR"
		if err == nil && failed && age.Within(at, now, time.Minute) && streamErrorPattern.MatchString(l.Text) {
			text = l.Text
		}
	}
	return text
}
