package databases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/remedy"
	"pgha/internal/base/schedule"
	"pgha/internal/base/stall"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// pgha and Patroni both log in as the superuser. If that role is locked out, only sessions that are already open still work, and a
// server that restarts can be neither promoted nor pointed to a primary. So a lockout is undone early, through such a session.

const (
	lockoutCheckInterval = 5 * time.Second
	// lockoutGrace gives another node the time to take over and undo the lockout, before this one stops its server for it.
	lockoutGrace = 10 * time.Second
	// unlockRetryDelay separates the attempts of a node to unlock its stopped server.
	unlockRetryDelay = 30 * time.Second
)

// LockoutProblem labels the condition of a locked-out superuser. An upgrade only reveals it.
const LockoutProblem = "role " + patroni.Superuser

// lockoutSignsSQL tells without a login whether the catalogs forbid one, and whether the role loads libraries, which may be missing.
const lockoutSignsSQL = `SELECT NOT EXISTS (SELECT FROM pg_roles, pg_database
		WHERE rolname = 'postgres' AND rolcanlogin AND rolsuper AND datname = 'postgres' AND ` + pgsession.Connectable + `),
	EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) c WHERE setrole = to_regrole('postgres') AND c LIKE '%\_preload\_libraries=%')`

// unlockSQL undoes every lockout. ALTER ROLE refuses to rename the session's own role, so the first statement writes to the catalog.
var unlockSQL = []string{
	"UPDATE pg_authid SET rolname = 'postgres' WHERE rolname = session_user AND to_regrole('postgres') IS NULL",
	"ALTER ROLE postgres LOGIN SUPERUSER CONNECTION LIMIT -1",
	"ALTER DATABASE postgres ALLOW_CONNECTIONS true",
	"ALTER ROLE postgres RESET session_preload_libraries",
	"ALTER ROLE postgres RESET local_preload_libraries",
	"ALTER ROLE postgres IN DATABASE postgres RESET session_preload_libraries",
	"ALTER ROLE postgres IN DATABASE postgres RESET local_preload_libraries",
}

var errNotSuperuser = errors.New(`role "postgres" is no longer a superuser`)

// findLockout returns why the superuser cannot work on the local server, or nil. It logs in only if the open session shows a reason.
func (m *Manager) findLockout(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	var isForbidden, loadsLibraries bool
	err := m.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error {
		return c.QueryRow(ctx, lockoutSignsSQL).Scan(&isForbidden, &loadsLibraries)
	})
	if err == nil && !isForbidden && !loadsLibraries {
		return nil
	}
	c, err := m.n.ConnectLocalPostgres(ctx)
	return lockoutOfLogin(ctx, c, err, loadsLibraries)
}

// lockoutOfLogin judges the result of the superuser's login, and ends the session. It ignores the errors that [unlockSQL] cannot cure.
func lockoutOfLogin(ctx context.Context, c *pgx.Conn, err error, loadsLibraries bool) error {
	if err == nil {
		defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
		if c.PgConn().ParameterStatus("is_superuser") != "on" {
			return errNotSuperuser
		}
		return nil
	}
	pg, fromServer := errors.AsType[*pgconn.PgError](err)
	if !fromServer {
		return nil
	}
	// The SQLSTATE is ambiguous: pg_hba.conf rejects with the same one. Unlike the message, the routine is not translated.
	isRoleRefused := pg.Routine == "InitializeSessionUserId"
	isDatabaseClosed := pg.Routine == "CheckMyDatabase" && pg.Code == "55000"
	isLibraryRefused := pg.Routine == "internal_load_library" || pg.Routine == "check_restricted_library_name"
	// insufficient_privilege is also the SQLSTATE of a file that the server cannot read.
	lacksPrivilege := pg.Code == "42501" && (strings.HasPrefix(pg.Routine, "set_config_") || pg.Routine == "CheckMyDatabase")
	switch {
	case isRoleRefused, isDatabaseClosed, isLibraryRefused && loadsLibraries:
		return errors.New(pg.Message)
	case lacksPrivilege:
		return errNotSuperuser
	}
	return nil
}

// unlockInSession runs [unlockSQL] in the session of the periodic checks, which was opened before the lockout.
func (m *Manager) unlockInSession(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	return m.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error { return unlockIn(ctx, c) })
}

// unlockIn leaves the session usable after a failure, because it cannot be replaced.
func unlockIn(ctx context.Context, c *pgx.Conn) error {
	// This session belongs to the real superuser. A role that has taken its name must not get its rights.
	const refuseImpostor = `DO $$BEGIN IF session_user <> 'postgres' AND to_regrole('postgres') IS NOT NULL THEN
		RAISE 'another role is named postgres'; END IF; END$$`
	err := execAll(ctx, c, append([]string{"SET LOCAL lock_timeout = '2s'", refuseImpostor}, unlockSQL...))
	if err != nil {
		_, _ = c.Exec(ctx, "ROLLBACK")
	}
	return err
}

// lockoutState is what lockoutJob remembers while the superuser is locked out.
type lockoutState struct {
	since        time.Time
	attemptedAt  time.Time // of the last repair of the stopped server
	restartedFor string    // the primary for which the local replica was restarted
}

// lockoutJob undoes a lockout of the superuser wherever that causes no outage, and otherwise reports it with the command that does.
func (m *Manager) lockoutJob() schedule.Job {
	var state lockoutState
	applies := func() bool {
		p := m.deps.Watcher.Latest()
		return isResponding(p) || p.Kind == postgres.Unknown && p.PID != 0
	}
	report := func(err error) {
		m.n.RecordCondition(api.Condition{Code: api.CodeDatabaseRoles, Subject: LockoutProblem}, err)
	}
	run := func(ctx context.Context) error {
		lockout := m.findLockout(ctx)
		m.isLockedOut.Store(lockout != nil)
		if lockout == nil {
			state = lockoutState{}
		} else {
			lockout = m.handleLockout(ctx, lockout, &state)
		}
		if ctx.Err() == nil {
			report(lockout)
		}
		return nil
	}
	stop := func() {
		if !applies() {
			report(nil)
		}
	}
	return schedule.Job{
		Name: "check the superuser", Long: true, While: applies, On: func() any { return m.n.AdmitsWriters() },
		Every: lockoutCheckInterval, Run: run, Stop: stop,
	}
}

// handleLockout returns what this node must report, or nil.
func (m *Manager) handleLockout(ctx context.Context, lockout error, s *lockoutState) error {
	if s.since.IsZero() {
		s.since = time.Now()
	}
	leader := m.n.World().View.Leader
	switch {
	case m.n.AdmitsWriters():
		return m.unlockPrimary(ctx, lockout)
	case time.Since(s.since) < lockoutGrace:
		return nil
	case leader != "" && leader != m.n.Config.Name:
		m.restartLockedReplica(ctx, leader, s)
		return nil // the primary repairs or reports it
	}
	if _, err := m.checkStoppedRepair(ctx); err != nil {
		return fmt.Errorf("pgha cannot log in (%w): %w", lockout, err)
	}
	if time.Since(s.attemptedAt) > unlockRetryDelay {
		s.attemptedAt = time.Now()
		req := api.OperationRequest{ID: "unlock", Actor: api.ActorPgha}
		_, _ = ops.RunUnattended(ctx, m.deps.Runner(), api.OpRepairPostgres, struct{}{}, req) // the runner records a failure
	}
	return withOutageRemedy(m.findLockout(ctx))
}

func (m *Manager) unlockPrimary(ctx context.Context, lockout error) error {
	if err := m.unlockInSession(ctx); err != nil {
		m.n.Log.Debug("cannot unlock the superuser in an open session", "err", err)
	}
	if remaining := m.findLockout(ctx); remaining != nil {
		return withOutageRemedy(remaining)
	}
	m.isLockedOut.Store(false)
	m.recordUnlock(lockout)
	// The old primary's rewind waits for the checkpoint after a promotion, for which Patroni could not log in.
	if err := stall.Run(ctx, switchover.CheckpointStallLimit, m.Checkpoint); err != nil {
		m.n.Log.Warn("cannot write a checkpoint after unlocking the superuser", "err", err)
	}
	return nil
}

func (m *Manager) recordUnlock(lockout error) {
	m.n.Event(api.EventSecrets, m.n.Config.Name, api.ActorPgha, "pgha was locked out of PostgreSQL (%s); reverted", lockout)
}

func withOutageRemedy(lockout error) error {
	if lockout == nil {
		return nil
	}
	return remedy.With(fmt.Errorf("pgha is locked out (%w); the repair stops PostgreSQL for a few seconds", lockout), remedy.Fix)
}

// restartLockedReplica restarts a replica once, after the primary was unlocked. Without a session, Patroni can point it to a new
// primary only at its start.
func (m *Manager) restartLockedReplica(ctx context.Context, leader string, s *lockoutState) {
	primary, err := m.n.Member(leader)
	if err != nil || s.restartedFor == leader || m.serverResponds() || m.n.World().View.Paused || m.deps.Holds.Reason() != "" {
		return
	}
	loginCtx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	c, err := m.n.ConnectPostgres(loginCtx, primary, defaultDatabase)
	if err != nil {
		return
	}
	_ = c.Close(loginCtx)
	if m.n.HoldsLease() || m.findLockout(ctx) == nil {
		return
	}
	s.restartedFor = leader
	if err := m.restartReplica(ctx, "to receive the repaired role postgres from "+leader); err != nil {
		m.n.Log.Warn("cannot restart the replica", "err", err)
	}
}
