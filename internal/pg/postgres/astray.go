package postgres

import (
	"regexp"
	"time"
)

const (
	// A replica asks its primary every 5 s. It has strayed when it was refused for
	// astrayAfter, and astrayNow ago still: Patroni puts most such replicas right in less.
	astrayAfter, astrayNow = 20 * time.Second, 15 * time.Second
	logTime                = "2006-01-02 15:04:05.000"
)

// refusals are what a replica logs when its primary has not what it asks for, and never
// will have.
var refusals = regexp.MustCompile(`requested WAL segment \S+ has already been removed` +
	`|requested starting point \S+ on timeline \d+ is not in this server's history` +
	`|requested starting point \S+ is ahead of the WAL flush position of this server \S+` +
	`|highest timeline \d+ of the primary is behind recovery timeline \d+` +
	`|new timeline \d+ forked off current database system timeline \d+ before current recovery point \S+` +
	// PostgreSQL logs these once at the end of its own WAL, but repeats them if the primary's WAL does not continue it.
	`|record with incorrect prev-link \S+ at \S+|invalid resource manager ID \d+ at \S+` +
	`|incorrect resource manager data checksum in record at \S+` +
	`|database system identifier differs between the primary and standby`)

// Astray says why a replica will not follow its primary any more, in PostgreSQL's own
// words, or "" while it may.
func Astray(serverLog string, now time.Time) string {
	var first, last time.Time
	reason := ""
	for _, l := range LogLines(serverLog) {
		at, err := time.Parse(logTime, l.At) // PostgreSQL logs in UTC
		why := refusals.FindString(l.Text)
		if err != nil || why == "" || now.Sub(at) > time.Minute {
			continue
		}
		if first.IsZero() {
			first = at
		}
		last, reason = at, why
	}
	if reason == "" || last.Sub(first) < astrayAfter || now.Sub(last) > astrayNow {
		return ""
	}
	return reason
}
