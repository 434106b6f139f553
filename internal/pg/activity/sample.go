package activity

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
)

// MaxSampled is the number of sessions that a sample keeps.
const MaxSampled = 300

const maxSampledQueryBytes = 1024

// The condition is that of [Session.IsWorking]. It spares an idle server the rest of the query, and sees the same snapshot.
var sampleSQL = `SELECT * FROM (` + sessionsSQL(MaxSampled) + `) s WHERE EXISTS (SELECT FROM pg_stat_activity
 WHERE state = 'active' AND backend_type IN ('client backend', 'autovacuum worker') AND NOT ` + isInternalSQL + `)`

// IsWorking reports whether the session runs an application's statement or an autovacuum, even if it waits meanwhile.
// WAL senders do not count, because they are always active.
func (s Session) IsWorking() bool {
	return s.State == "active" && !s.Internal && (s.Type == "client backend" || s.Type == "autovacuum worker")
}

// Sample is the state of a server at one moment.
type Sample struct {
	Connections int
	Active      int // working sessions, except Waiting
	Waiting     int // for a lock
	// Sessions has the working sessions and the blocking trees. Omitted counts those beyond [MaxSampled].
	Sessions []Session
	Omitted  int
}

// TakeSample returns the zero Sample if no session works. strip gets each query with its line breaks, which end comments.
func TakeSample(ctx context.Context, conn *pgx.Conn, strip func(string) string) (Sample, error) {
	all, err := readSessions(ctx, conn, sampleSQL)
	if err != nil {
		return Sample{}, err
	}
	var sample Sample
	for _, s := range all {
		if s.Type == "client backend" {
			sample.Connections++
		}
		if s.IsWorking() && s.WaitsForLock() {
			sample.Waiting++
		} else if s.IsWorking() {
			sample.Active++
		}
	}
	all = slices.DeleteFunc(all, func(s Session) bool { return !s.IsWorking() && s.Depth+s.Blocks == 0 })
	sample.Sessions = all[:min(len(all), MaxSampled)]
	sample.Omitted = len(all) - len(sample.Sessions)
	stripped := map[string]string{}
	for i := range sample.Sessions {
		s := &sample.Sessions[i]
		if _, ok := stripped[s.Query]; !ok {
			stripped[s.Query] = CleanQuery(strip(s.Query[:min(len(s.Query), maxSampledQueryBytes)]))
		}
		s.Query = stripped[s.Query]
		s.Client = "" // it may be a proxy's address
	}
	return sample, nil
}
