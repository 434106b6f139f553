package databases

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/base/schedule"
)

// serverLibraries are the server's own libraries that its processes load on demand.
var serverLibraries = []string{"plpgsql", "libpqwalreceiver", "pgoutput"}

// mismatchPattern matches the errors of a library that was built for another server. A library may also refuse to be loaded late.
var mismatchPattern = regexp.MustCompile(`^(could not load|incompatible) library`)

// replacedFilesJob finds out whether the running server can still load its libraries after a package has replaced its files.
// pending returns the programs whose files were replaced.
func (m *Manager) replacedFilesJob(pending func(context.Context) []api.PendingRestart) schedule.Job {
	const interval, loadInterval = 5 * time.Second, time.Minute
	var started uint64 // identifies the postmaster
	var failure error
	var next time.Time
	run := func(ctx context.Context) error {
		p := m.deps.Watcher.Latest()
		replaced := slices.ContainsFunc(pending(ctx), func(r api.PendingRestart) bool { return r.Part == api.PartPostgres })
		if !replaced || p.Started != started {
			started = p.Started
			failure = nil
			next = time.Time{}
		}
		if replaced && time.Now().After(next) {
			if found, err := m.findUnloadableLibrary(ctx); err == nil {
				failure = found
			}
			if failure != nil { // each failure is an error in the server's log
				next = time.Now().Add(loadInterval)
			}
		}
		remedy := "pgha upgrade postgres --no-download"
		if len(m.n.DataNodes()) == 1 {
			remedy = "pgha restart " + m.n.Config.Name
		}
		if ctx.Err() == nil {
			m.n.RecordCondition(api.Condition{Code: api.CodeServerFilesReplaced, Remedy: remedy}, failure)
		}
		return nil
	}
	return schedule.Job{Name: "check replaced files", Every: interval, WaitFirst: true, Run: run}
}

// findUnloadableLibrary loads the server's libraries and those of the databases in a new session, and describes the first failure.
func (m *Manager) findUnloadableLibrary(ctx context.Context) (failure, err error) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	c, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	m.mu.Lock()
	libraries := slices.Concat(serverLibraries, m.dependencies.libraries)
	m.mu.Unlock()
	if _, err := c.Exec(ctx, "SET lc_messages = 'C'"); err != nil {
		return nil, err
	}
	for _, name := range libraries {
		_, err := c.Exec(ctx, "LOAD '"+strings.ReplaceAll(name, "'", "''")+"'")
		pg, fromServer := errors.AsType[*pgconn.PgError](err)
		switch {
		case err != nil && !fromServer:
			return nil, err
		case err != nil && mismatchPattern.MatchString(pg.Message):
			return fmt.Errorf("the running PostgreSQL does not work with the files that a package has installed (%s)", pg.Message), nil
		}
	}
	return nil, nil
}
