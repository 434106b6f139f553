package dbimport

import (
	"context"
	"regexp"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/postgres"
)

// refusedWorkerPattern matches the line of a replication worker whose login the source has refused.
var refusedWorkerPattern = regexp.MustCompile(`could not connect to the publisher.*FATAL`)

const rejectedRemedy = "repeat the first pgha import command with the current password"

// lockoutGuard keeps a subscription from locking its account on the source. PostgreSQL repeats a failed login twice a second. Without
// the password file, it leaves before the source can count a failure.
type lockoutGuard struct {
	watching bool      // an import has a password file
	lastLine string    // the refusal that was checked last
	retryAt  time.Time // zero unless a file is withheld
}

func (g *lockoutGuard) interval() time.Duration {
	if g.watching {
		return 500 * time.Millisecond
	}
	return 2 * time.Second
}

// check tests the passwords if PostgreSQL has logged a new refusal.
func (g *lockoutGuard) check(ctx context.Context, n *node.Node) {
	g.watching = len(passfiles(n)) > 0
	if !g.watching {
		return
	}
	line := lastRefusal(postgres.NewestLogTail(n.Paths.LogFiles().Postgres))
	if line == "" || line == g.lastLine {
		return
	}
	g.lastLine = line
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	// After an error, the worker's next refusal repeats the test.
	names, _ := method[struct{}, []string]((*job).withholdRejected).onPrimary(ctx, n, nil, nil, struct{}{})
	if len(names) > 0 {
		g.retryAt = time.Now().Add(ops.RejectedLoginPause)
		n.Event(api.EventFault, n.Config.Name, api.ActorPgha, "the source rejects the password, so the import of %s pauses for %s: %s",
			list(names), api.Age(ops.RejectedLoginPause), rejectedRemedy)
	}
}

// endPause reports once that the withheld files should be written again.
func (g *lockoutGuard) endPause() bool {
	if g.retryAt.IsZero() || time.Now().Before(g.retryAt) {
		return false
	}
	g.retryAt, g.watching = time.Time{}, true
	return true
}

func lastRefusal(log string) (last string) {
	for line := range strings.Lines(log) {
		if refusedWorkerPattern.MatchString(line) {
			last = line
		}
	}
	return last
}

// withholdRejected removes each password file whose password the source rejects, and returns the databases of these imports.
func (j *job) withholdRejected(ctx context.Context, _ struct{}) (databases []string, err error) {
	all, err := j.records(ctx)
	for _, j.record = range all {
		if !j.hasPassfile() {
			continue
		}
		conn, loginErr := j.Source.connectPlain(ctx)
		disconnect(conn)
		if !isWrongPassword(loginErr) || !j.hasPassfile() { // a command may have written a new password meanwhile
			continue
		}
		if err := j.removePassfile(ctx); err != nil {
			return databases, err
		}
		databases = append(databases, j.Database)
	}
	return databases, err
}

// hasPassfile reports whether the subscription uses the job's password.
func (j *job) hasPassfile() bool {
	text, err := fsx.ReadFile(j.passfile())
	return err == nil && string(text) == j.passfileText()
}

// isWrongPassword also covers LDAP, PAM and RADIUS, which share their code with the refusals of pg_hba.conf.
func isWrongPassword(err error) bool {
	state := sqlState(err)
	return state == invalidPassword || state == invalidAuthorization && strings.Contains(err.Error(), "authentication failed")
}
