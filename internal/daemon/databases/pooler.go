package databases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/sqladmin"
)

// lookupState is what poolerAuthJob remembers between runs.
type lookupState struct {
	input     lookupInput
	plan      lookupPlan
	plannedAt time.Time
	hasRole   bool
	// done has, by OID, the databases that follow the plan, with their number of grants at that time.
	done map[uint32]int
}

// lookupInput is the part of the cluster's state whose change outdates a plan.
type lookupInput struct {
	pooled   bool
	versions string
}

func (m *Manager) readLookupInput() lookupInput {
	w := m.n.World()
	var versions []string
	for _, member := range w.Members {
		versions = append(versions, member.Name, member.Version)
	}
	return lookupInput{pooled: w.Settings.Pooler != "", versions: strings.Join(versions, " ")}
}

// poolerAuthJob installs and removes the poolers' password lookups on the primary. With the pooler, it runs every second, because the
// clients of a new database may be waiting for it.
func (m *Manager) poolerAuthJob() schedule.Job {
	var state lookupState
	run := func(ctx context.Context) error {
		m.planLookups(ctx, &state)
		err := m.applyLookups(ctx, &state)
		state.hasRole = state.hasRole && err == nil
		if !state.input.pooled {
			m.n.Problem(api.CodePoolerRole, nil)
			return err
		}
		m.reportAsPrimary(ctx, api.CodePoolerRole, err)
		return nil
	}
	sooner := func() time.Duration {
		if m.n.World().Settings.Pooler == "" {
			return 0
		}
		return time.Second
	}
	stop := func() {
		state = lookupState{}
		m.n.SetFindings(api.CodePoolerLogins, nil)
		m.clearUnless(m.holdsLeaseAsPrimary(), api.CodePoolerRole)
	}
	// Before the settings are read, the pooler could seem to be off.
	applies := func() bool { return m.holdsLeaseAsPrimary() && m.n.World().SettingsRev != 0 }
	return schedule.Job{Name: "let the pooler into databases", Long: true, While: applies, On: func() any { return m.readLookupInput() },
		Every: needsInterval, Sooner: sooner, Run: run, Stop: stop}
}

// planLookups renews the plan if it is outdated.
func (m *Manager) planLookups(ctx context.Context, s *lookupState) {
	input := m.readLookupInput()
	if input == s.input && time.Since(s.plannedAt) < s.plan.lifetime() {
		return
	}
	var answers []node.Result[pgbouncer.Needs]
	if input.pooled {
		answers = programs.AskPoolerNeeds(ctx, m.n)
	}
	plan := decideLookups(answers, node.RequireOneVersion(m.n.World().Members) == nil)
	if plan != s.plan || s.done == nil {
		*s = lookupState{plan: plan, done: map[uint32]int{}}
	}
	s.input, s.plannedAt = input, time.Now()
}

// poolerDatabase is a row of poolerDatabasesSQL.
type poolerDatabase struct {
	OID  uint32
	Name string
	Open bool // the pooler's role may connect
	// Grants counts that role's privileges inside the database. It shows without a session there that a lookup has come or gone.
	Grants int
	// Limit is -1 for none. Sessions is counted only for a limit on [pgbouncer.AuthDatabase].
	Limit, Sessions int
}

// fromPoolerGrants selects the privileges of the role $1.
const fromPoolerGrants = "FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND refobjid = to_regrole($1)"

// poolerDatabasesSQL lists the databases for the role $1. $2 comes last if $3 is set, and otherwise first.
const poolerDatabasesSQL = `SELECT oid, datname, has_database_privilege(to_regrole($1), oid, 'CONNECT') IS TRUE, coalesce(count, 0),
	datconnlimit, CASE WHEN datname = $2 AND datconnlimit >= 0 THEN pg_stat_get_db_numbackends(oid) ELSE 0 END
FROM pg_database LEFT JOIN (SELECT dbid, count(*) ` + fromPoolerGrants + ` GROUP BY dbid) grants ON dbid = oid
WHERE ` + pgsession.Connectable + ` ORDER BY (datname = $2) = $3`

// listPoolerDatabases returns the databases in the order of installation. A node sends clients to a lookup once it works in
// [pgbouncer.AuthDatabase], so that one comes last if the others need it too.
func (m *Manager) listPoolerDatabases(ctx context.Context, plan lookupPlan) (all []poolerDatabase, err error) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	err = m.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) (err error) {
		rows, _ := c.Query(ctx, poolerDatabasesSQL, pgbouncer.AuthUser, pgbouncer.AuthDatabase, plan.Former || plan.EachDatabase)
		all, err = pgx.CollectRows(rows, pgx.RowToStructByPos[poolerDatabase]) // also returns the error of Query
		return err
	})
	return all, err
}

func (m *Manager) applyLookups(ctx context.Context, s *lookupState) error {
	if s.input.pooled && !s.hasRole {
		if err := m.createPoolerRole(ctx); err != nil {
			return fmt.Errorf("make the role %s: %w", pgbouncer.AuthUser, err)
		}
		s.hasRole = true
	}
	all, err := m.listPoolerDatabases(ctx, s.plan)
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	m.n.SetFindings(api.CodePoolerLogins, findBlockedLogins(s.input.pooled, all))
	var errs []error
	for _, db := range all {
		install, remove := s.plan.changes(db.Name)
		if db.Grants == 0 {
			remove = nil
		}
		_, broken := m.brokenLookups.LoadAndDelete(db.Name)
		needsRepair := len(install) > 0 && (broken || !db.Open)
		if grants, done := s.done[db.OID]; len(install)+len(remove) == 0 || done && grants == db.Grants && !needsRepair {
			continue
		}
		s.done[db.OID], err = m.changeLookups(ctx, db, install, remove)
		if err != nil {
			delete(s.done, db.OID)
			errs = append(errs, fmt.Errorf("let PgBouncer into the database %s: %w", db.Name, err))
		}
	}
	return errors.Join(errs...)
}

func (m *Manager) createPoolerRole(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	return pgsession.InDatabase(ctx, m.connect, pgbouncer.AuthDatabase, func(c *pgx.Conn) error {
		if err := execAll(ctx, c, pgbouncer.RoleSQL()); err != nil {
			return err
		}
		m.arrangeOwnAccess(ctx, c)
		return nil
	})
}

// changeLookups returns the new value of [poolerDatabase.Grants].
func (m *Manager) changeLookups(ctx context.Context, db poolerDatabase, install, remove []pgbouncer.Lookup) (grants int, err error) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	err = pgsession.InDatabase(ctx, m.connect, db.Name, func(c *pgx.Conn) error {
		if len(install) > 0 {
			if err := m.admitOwnRole(ctx, c, pgbouncer.AuthUser, "datname = current_database()"); err != nil {
				return err
			}
		}
		for _, lookup := range install {
			if err := execAll(ctx, c, lookup.InstallSQL()); err != nil {
				return err
			}
		}
		for _, lookup := range remove {
			// A leftover harms no client, so an event trigger or a dependent object may keep it.
			if _, err := c.Exec(ctx, sqladmin.DefaultSearchPath+lookup.RemoveSQL()); err != nil {
				m.n.Log.Warn("cannot remove an unused function of the pooler", "database", db.Name, "err", err)
			}
		}
		return c.QueryRow(ctx, "SELECT count(*) "+fromPoolerGrants+" AND dbid = $2", pgbouncer.AuthUser, db.OID).Scan(&grants)
	})
	return grants, err
}
