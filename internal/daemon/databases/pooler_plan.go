package databases

import (
	"time"

	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

const (
	// needsInterval is the time between two questions for the poolers' needs, which a new PgBouncer package can reduce.
	needsInterval = 10 * time.Minute
	// unsettledNeedsInterval applies during an upgrade, and while a pooler does not answer.
	unsettledNeedsInterval = 5 * time.Second
)

// lookupPlan says which password lookups the databases must have.
type lookupPlan struct {
	pgbouncer.Needs
	inUse bool // a pooler runs
	// settled allows removals: all nodes run this version, and all poolers are known to have left the former lookup.
	settled bool
}

// decideLookups takes an answer for each data node, or none if the pooler is off.
func decideLookups(answers []node.Result[pgbouncer.Needs], oneVersion bool) lookupPlan {
	p := lookupPlan{settled: oneVersion}
	for _, a := range answers {
		p.settled = p.settled && a.Err == nil && !a.Value.Former
		if a.Err == nil {
			p.inUse = true
			p.Former = p.Former || a.Value.Former
			p.EachDatabase = p.EachDatabase || a.Value.EachDatabase
		}
	}
	return p
}

// lifetime returns how long the plan holds while the members and the settings stay the same.
func (p lookupPlan) lifetime() time.Duration {
	switch {
	case !p.inUse:
		return 0
	case !p.settled:
		return unsettledNeedsInterval
	}
	return needsInterval
}

// changes returns the lookups to install in a database, and those to remove from it.
func (p lookupPlan) changes(database string) (install, remove []pgbouncer.Lookup) {
	if p.Former {
		install = append(install, pgbouncer.FormerLookup)
	} else if p.settled {
		remove = append(remove, pgbouncer.FormerLookup)
	}
	if p.EachDatabase || p.inUse && database == pgbouncer.AuthDatabase {
		install = append(install, pgbouncer.CurrentLookup)
	} else if p.settled {
		remove = append(remove, pgbouncer.CurrentLookup)
	}
	return install, remove
}
