package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/pgsession"
)

const (
	heldBackAfter = time.Hour
	// freezeBlockedAfter applies instead to a holder beyond vacuum_freeze_table_age, where each vacuum tries in vain to freeze its table.
	freezeBlockedAfter = time.Minute
	// minHeldAge spares a nearly idle server, on which nothing advances and little piles up.
	minHeldAge = 1000

	// memberSegments is the number of files in pg_multixact/members that hold 2^32 members: each has 32 pages of 1636.
	memberSegments = 1 << 32 / (32 * 1636)
	// membersWarning and membersCritical are percentages. Autovacuum starts to free members at 50.
	membersWarning  = 60
	membersCritical = 85

	// No function counts the members, and the age of the multixact IDs says nothing about them.
	vacuumStateSQL = `
SELECT current_setting('vacuum_freeze_table_age')::int8, forced,
       ARRAY(SELECT datname::text FROM pg_database WHERE ` + pgsession.Connectable + ` AND NOT pg_is_in_recovery()
                AND greatest(age(datfrozenxid), mxid_age(datminmxid)) > forced ORDER BY age(datfrozenxid) DESC LIMIT 3),
       (SELECT count(*) FROM pg_ls_dir('pg_multixact/members') WHERE NOT pg_is_in_recovery()),
       (SELECT datname::text FROM pg_database WHERE ` + pgsession.Connectable + ` ORDER BY mxid_age(datminmxid) DESC, oid DESC LIMIT 1)
  FROM CAST(current_setting('autovacuum_freeze_max_age') AS int8) AS forced`
)

// vacuumCheck finds what holds back vacuum, and multixact members near their limit.
type vacuumCheck struct {
	server
	seen sightings
}

type vacuumState struct {
	FreezeTableAge, ForcedVacuumAge int64
	// Overdue are the oldest databases beyond ForcedVacuumAge.
	Overdue           []string
	MemberSegments    int
	MultiXactDatabase string
}

func (c *vacuumCheck) find(ctx context.Context, now time.Time) (found api.Conditions, err error) {
	states, err := queryRows[vacuumState](ctx, c.server, vacuumStateSQL)
	if err != nil {
		return nil, fmt.Errorf("read the age of the databases: %w", err)
	}
	state := states[0]
	holders, err := c.holders(ctx)
	if err != nil {
		return nil, err
	}
	for _, database := range state.Overdue {
		tables, _ := c.oldTables(ctx, database, state.ForcedVacuumAge) // the inspection reports a database that cannot be opened
		holders = append(holders, tables...)
	}
	seen := sightings{}
	for _, h := range holders {
		held := seen.carry(c.seen, h.subject()+" "+h.Position, now)
		hasOlder := slices.ContainsFunc(found, func(f api.Condition) bool { return f.Subject == h.subject() })
		if h.isHarmful(held, state.FreezeTableAge) && !hasOlder && len(found) < maxFindings {
			message := fmt.Sprintf("%s holds back vacuum by %d transactions", h.describe(), h.Age)
			finding := api.CodeVacuumHeldBack.New(message, c.holderRemedy(ctx, h))
			found = append(found, finding.About(h.subject()).Involving(h.involved()))
		}
	}
	c.seen = seen
	return append(found, state.memberFindings()...), nil
}

// isHarmful reports whether a holder that has not advanced for the given time deserves a finding.
func (h holder) isHarmful(held time.Duration, freezeTableAge int64) bool {
	switch {
	case h.Kind == "" || h.Kind == kindReplica: // autovacuum freezes an ordinary table, and a replica names its reader itself
		return false
	case h.Kind == kindTemporary: // beyond this age the wraparound condition names it, and knows whether it can still be dropped
		return h.Age <= api.WraparoundWarning
	case h.Kind == kindPrepared && held >= heldBackAfter:
		return true
	case h.Age < minHeldAge:
		return false
	}
	return held >= heldBackAfter || held >= freezeBlockedAfter && freezeTableAge > 0 && h.Age > freezeTableAge
}

func (s vacuumState) memberFindings() api.Conditions {
	percent := s.MemberSegments * 100 / memberSegments
	if percent < membersWarning {
		return nil
	}
	message := fmt.Sprintf("%d %% of the space for multixact members is in use, and shared row locks fail at the limit; "+
		"database %q has the oldest", percent, s.MultiXactDatabase)
	c := api.CodeMultiXactMembers.New(message, "end old transactions, then: "+freezeCommand(s.MultiXactDatabase))
	return api.Conditions{c.CriticalIf(percent >= membersCritical)}
}
