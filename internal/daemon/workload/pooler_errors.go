package workload

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

const (
	// repeatedPoolerErrors raise a finding. Fewer may be an operator's typing errors.
	repeatedPoolerErrors = 5
	// poolerErrorsMemory is the time without an error after which a user's count ends.
	poolerErrorsMemory = 5 * time.Minute
)

// sessionErrorPattern matches the user, the database and the SQLSTATE of an error in the CSV log. A client's text cannot imitate the
// column with the address, because its quotes are doubled.
var sessionErrorPattern = regexp.MustCompile(`^[^,"]+,"((?:[^"]|"")+)","((?:[^"]|"")+)",\d+,"[^"]+",[^"]*"[^"]*"[^"]*,ERROR,(\w{5}),"`)

const (
	lostUnnamed = "an unnamed statement was lost between two round trips, as with Go's lib/pq without binary_parameters=yes"
	lostNamed   = "a prepared statement was lost or belonged to another client"
	lostCursor  = "a cursor was lost after its transaction, as with Django's server-side cursors"
)

// lostStateErrors are the errors of a client that expects to keep its session. The first match counts.
var lostStateErrors = []struct{ state, prefix, cause string }{
	{"26000", "unnamed", lostUnnamed},
	{"08P01", "bind message", lostUnnamed}, // with pool_reset=off, another client's statement has taken its place
	{"26000", "", lostNamed},
	{"42P05", "", lostNamed},
	{"34000", "", lostCursor},
}

// poolerErrorsJob reads the primary's log, because PgBouncer passes errors on without counting them.
func poolerErrorsJob(n *node.Node) schedule.Job {
	unread := logFollower{dataDir: n.Config.Postgres.DataDir, logDir: n.Paths.LogFiles().Postgres}
	log, seen := unread, poolerErrors{}
	applies := func() bool {
		w := n.World()
		return w.Settings.Pooler == string(pgbouncer.Transaction) && n.HoldsLeaderKey(w.View)
	}
	run := func(context.Context) error {
		now := time.Now()
		err := log.follow(func(line []byte) { seen.count(line, now) })
		n.SetFindings(api.CodePoolerStatements, seen.findings(now))
		return err
	}
	stop := func() {
		log.close()
		log, seen = unread, poolerErrors{}
		n.SetFindings(api.CodePoolerStatements, nil)
	}
	return schedule.Job{Name: "report errors of pooled clients", While: applies, Every: sessionInterval, Run: run, Stop: stop}
}

// poolerErrors holds each user's recent errors.
type poolerErrors map[string]errorSeries

// errorSeries counts errors, and describes the last one.
type errorSeries struct {
	count           int
	database, cause string
	at              time.Time
}

func (p poolerErrors) count(line []byte, now time.Time) {
	if !bytes.Contains(line, []byte(",ERROR,")) { // much faster than the pattern
		return
	}
	m := sessionErrorPattern.FindSubmatch(line)
	if m == nil {
		return
	}
	unquote := func(column []byte) string { return strings.ReplaceAll(string(column), `""`, `"`) }
	user, message := unquote(m[1]), line[len(m[0]):]
	for _, known := range lostStateErrors {
		if string(m[3]) == known.state && bytes.HasPrefix(message, []byte(known.prefix)) {
			p[user] = errorSeries{count: p[user].count + 1, database: unquote(m[2]), cause: known.cause, at: now}
			return
		}
	}
}

// findings says "probably", because the log does not show whether a session is the pooler's.
func (p poolerErrors) findings(now time.Time) (found api.Conditions) {
	maps.DeleteFunc(p, func(_ string, s errorSeries) bool { return now.Sub(s.at) >= poolerErrorsMemory })
	for _, user := range slices.Sorted(maps.Keys(p)) {
		s := p[user]
		if s.count < repeatedPoolerErrors || len(found) == maxFindings {
			continue
		}
		message := fmt.Sprintf("%d statements of %s have failed, probably because of pooler=transaction (%s)", s.count, user, s.cause)
		remedy := "change the driver's settings (pgha help pooler), or move the application to the direct port: " +
			"pgha db url --client installer --user " + remedy.Quote(user) + " " + remedy.Quote(s.database)
		found = append(found, api.CodePoolerStatements.New(api.Printable(message), api.Printable(remedy)).About(api.Printable(user)))
	}
	return found
}
