package databases

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

// What status promises about data follows from what PostgreSQL goes by, not from
// what it was told: a value may come from ALTER SYSTEM, a role or a database too.

const (
	// lookEvery is the pause between two looks. That the configuration was read again
	// is seen at once; a role's own setting changes without a sign.
	lookEvery   = 5 * time.Second
	lookTimeout = 5 * time.Second
	// lookLasts is for how long a look counts when no further one succeeds.
	lookLasts = time.Minute
	// takenBackTold is for how long status tells of a setting that pgha has taken back,
	// so that who has made it finds out. The doctor remembers it for longer.
	takenBackTold = 20 * time.Second
	takenBackKept = time.Hour
	// ownTold is how many settings of roles and databases, or subscriptions, are told one by one.
	ownTold = 10
)

// evidence is what was seen of this node's PostgreSQL. The zero value is ready.
type evidence struct {
	mu        sync.Mutex
	probe     postgres.Probe // the last one that answered
	found     postgres.Evidence
	of        postgres.Probe // found is of this one's PostgreSQL
	at        time.Time
	err       error // of the last look
	takenBack []api.TakenBack
	// parameters are what pgha set when it looked.
	parameters []patroni.Parameter
	health     health
	stalled    time.Duration // of WAL replay, at probe
}

// same says whether two probes are of one PostgreSQL.
func same(p, q postgres.Probe) bool { return p.PID == q.PID && p.Started == q.Started }

// answers says whether a probe has an answer of PostgreSQL.
func answers(p postgres.Probe) bool { return p.Kind == postgres.Primary || p.Kind == postgres.Recovery }

// heard keeps the newest answer: one that is missing takes nothing back.
func (e *evidence) heard(p postgres.Probe) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if answers(p) && p.At > e.probe.At {
		e.stalled, e.probe = replayStall(e.stalled, e.probe, p), p
	}
}

// seekEvidence looks at what this node's PostgreSQL goes by until ctx ends.
func (d *Databases) seekEvidence(ctx context.Context) {
	e := &d.evidence
	var last postgres.Probe
	var next time.Time
	var conn *pgx.Conn // kept: each new one would be a line in the logs of many
	defer func() {
		if conn != nil {
			_ = conn.Close(context.WithoutCancel(ctx))
		}
	}()
	d.host.Watcher.Follow(ctx, func(p postgres.Probe) {
		if !answers(p) {
			return
		}
		e.heard(p)
		if same(p, last) && p.Loaded.Equal(last.Loaded) && time.Now().Before(next) {
			return
		}
		last, next = p, time.Now().Add(lookEvery)
		at := time.Now()
		found, err := d.lookAtSettings(ctx, &conn)
		var sample postgres.Health
		if err == nil {
			limited, cancel := context.WithTimeout(ctx, lookTimeout)
			sample, err = postgres.ReadHealth(limited, conn)
			cancel()
		}
		if ctx.Err() != nil {
			return
		}
		parameters := d.host.Patroni(d.n.World()).Parameters() // it looks at the disk, which may hang
		inodes, free := inodesOf(d.n.Config.Postgres.DataDir)
		e.mu.Lock()
		if e.err = err; err == nil {
			e.found, e.of, e.at, e.parameters = found, p, at, parameters
			e.health = e.health.next(sample, p.At)
			e.health.inodes, e.health.freeInodes = inodes, free
		}
		e.mu.Unlock()
	})
}

// lookAtSettings looks at what PostgreSQL goes by, and takes back what it must not. It
// connects where conn is nil or has ended, as with the PostgreSQL before.
func (d *Databases) lookAtSettings(ctx context.Context, conn **pgx.Conn) (found postgres.Evidence, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if *conn != nil && (*conn).Ping(ctx) != nil {
		_ = (*conn).Close(ctx) // it has failed already
		*conn = nil
	}
	if *conn == nil {
		if *conn, err = d.n.ConnectLocalPostgres(ctx); err != nil {
			*conn = nil
			return found, fmt.Errorf("connect to PostgreSQL: %w", err)
		}
	}
	if found, err = postgres.Look(ctx, *conn, append(patroni.Safeguards(), readOnlySetting)); err != nil {
		return found, err
	}
	return found, d.takeBack(ctx, *conn, found.System)
}

// takeBack ends what ALTER SYSTEM has done to settings on which failover,
// replication and logins rest.
func (d *Databases) takeBack(ctx context.Context, c *pgx.Conn, system []postgres.Setting) error {
	var taken []postgres.Setting
	for _, s := range system {
		if !s.Written || !patroni.TakenBack(s.Name) {
			continue
		}
		if _, err := c.Exec(ctx, "ALTER SYSTEM RESET "+pgx.Identifier{s.Name}.Sanitize()); err != nil {
			return fmt.Errorf("take back what ALTER SYSTEM has set (%s): %w: take its line out of %s, then pgha reload %s",
				s.Name, err, filepath.Join(d.n.Config.Postgres.DataDir, patroni.AutoConf), d.n.Config.Name)
		}
		taken = append(taken, s)
	}
	if len(taken) == 0 {
		return nil
	}
	for _, s := range taken {
		d.noteTakenBack(s.Name, s.Value)
	}
	if _, err := c.Exec(ctx, "SELECT pg_reload_conf()"); err != nil {
		return fmt.Errorf("reload PostgreSQL: %w", err)
	}
	return nil
}

func (d *Databases) noteTakenBack(name, value string) {
	why, _ := patroni.Owned(name)
	if name == "synchronous_standby_names" {
		why = "it says whom commits wait for, and who may take over; pgha config set async=on has them wait for nobody"
	}
	t := api.TakenBack{Name: name, Value: value, Why: why, At: time.Now()}
	d.n.Event(api.EventConfig, d.n.Config.Name, api.ActorPgha, "%s", t)
	e := &d.evidence
	e.mu.Lock()
	defer e.mu.Unlock()
	e.takenBack = append(slices.DeleteFunc(e.takenBack, func(old api.TakenBack) bool { return old.Name == name || time.Since(old.At) > takenBackKept }), t)
}

// Evidence says what is known now of what PostgreSQL does with commits, and what is wrong.
func (d *Databases) Evidence() (*api.Evidence, api.Conditions) {
	d.evidence.heard(d.host.Watcher.Latest())
	return d.evidence.report(d.n.Config.Name, d.n.World().Settings.Async)
}

func (e *evidence) report(node string, async bool) (*api.Evidence, api.Conditions) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := &api.Evidence{Looked: !e.at.IsZero() && same(e.of, e.probe) && time.Since(e.at) < lookLasts, Standbys: e.probe.StandbyNames}
	var problems api.Conditions
	for _, t := range e.takenBack {
		if time.Since(t.At) < takenBackKept {
			r.TakenBack = append(r.TakenBack, t)
		}
		if time.Since(t.At) < takenBackTold {
			problems = append(problems, api.CodeSettingReverted.New(t.String(), "").About(t.Name))
		}
	}
	if !r.Looked {
		if e.err != nil {
			problems = append(problems, api.CodeInspectionFailed.New("it is not known what PostgreSQL does with commits: "+e.err.Error(), ""))
		}
		return r, problems
	}
	r.Dangers = dangersOf(e.found, node, async, e.probe.Kind == postgres.Primary, e.parameters)
	primary := e.probe.Kind == postgres.Primary
	problems = slices.Concat(problems, r.UnsafeSettings(), e.health.conditions(node, e.probe))
	if c, ok := readOnlyCondition(e.found, e.health.Databases, node, primary, e.parameters); ok {
		problems = append(problems, c)
	}
	if primary {
		r.ReadOnlyDatabases = readOnlyDatabases(e.found, e.health.Databases)
	} else if c, ok := replayCondition(node, e.stalled, e.probe, e.health.Health); ok {
		problems, r.ReplayStalledSeconds = append(problems, c), int(e.stalled/time.Second)
	}
	return r, problems
}

func resetSystem(node, name string) string {
	return fmt.Sprintf(`pgha psql --node %s -c "ALTER SYSTEM RESET %s" -c "SELECT pg_reload_conf()"`, node, name)
}

// undoCommand returns the command that removes a server setting from the place where it was made.
func undoCommand(s postgres.Setting, system []postgres.Setting, node string, parameters []patroni.Parameter) string {
	i := slices.IndexFunc(parameters, func(p patroni.Parameter) bool { return strings.EqualFold(p.Name, s.Name) })
	switch {
	case slices.ContainsFunc(system, func(o postgres.Setting) bool { return o.Name == s.Name && (o.Written || !o.Pending) }):
		return resetSystem(node, s.Name)
	case s.Pending:
		return "pgha restart " + node
	case i >= 0 && parameters[i].Origin == patroni.OriginCluster:
		return "pgha config unset " + config.ParameterPrefix + s.Name
	case i >= 0 && parameters[i].Origin == patroni.OriginNode:
		return fmt.Sprintf("pgha config unset --node %s %s", node, config.ParameterPrefix+s.Name)
	}
	return "pgha reload " + node
}

// dangersOf judges what was found on a node. parameters are those that pgha sets
// there. It is pure.
func dangersOf(found postgres.Evidence, node string, async, primary bool, parameters []patroni.Parameter) []api.Danger {
	var out []api.Danger
	for _, s := range found.Server {
		harm, commits := patroni.Harm(s.Name, s.Value, async)
		if harm == "" {
			continue
		}
		d := api.Danger{Name: s.Name, Value: s.Value, Harm: harm, Commits: commits}
		d.Command = undoCommand(s, found.System, node, parameters)
		out = append(out, d)
	}
	for _, s := range found.System {
		if !s.Written || slices.ContainsFunc(out, func(d api.Danger) bool { return d.Name == s.Name }) {
			continue
		}
		harm, _ := patroni.Harm(s.Name, s.Value, async)
		if harm != "" {
			harm = "from the next reload or restart on " + harm
		} else if why, is := patroni.Overridden(s.Name); is && !patroni.TakenBack(s.Name) &&
			!slices.ContainsFunc(parameters, func(p patroni.Parameter) bool { return strings.EqualFold(p.Name, s.Name) && p.Value == s.Value }) {
			harm = "ALTER SYSTEM goes before pgha's value, and " + why
		}
		if harm != "" {
			out = append(out, api.Danger{Name: s.Name, Value: s.Value, Harm: harm, Command: resetSystem(node, s.Name)})
		}
	}
	if !primary {
		return out // what roles and databases have is the same everywhere, and the primary tells
	}
	var own []api.Danger
	for _, s := range found.Own {
		harm, commits := patroni.Harm(s.Name, s.Value, async)
		if harm == "" {
			continue
		}
		whose, alter := owner(s.Role, s.Database)
		own = append(own, api.Danger{Name: s.Name, Value: s.Value, Whose: whose, Harm: harm, Commits: commits,
			Command: "pgha psql -c " + sqladmin.QuoteShell(alter+" RESET "+s.Name)})
	}
	out = append(out, few(own, "roles and databases", `pgha psql -c '\drds'`)...)
	if async {
		return out // a subscription confirms nothing that is not on the primary's disk
	}
	return append(out, few(hasty(found.Subscriptions), "subscriptions", `pgha psql -c "SELECT datname, subname, subsynccommit FROM pg_subscription JOIN pg_database d ON d.oid = subdbid"`)...)
}

// hasty are the subscriptions whose commits do not wait for a second node.
func hasty(subscriptions []postgres.Subscription) []api.Danger {
	var out []api.Danger
	for _, s := range subscriptions {
		const name = "synchronous_commit"
		if harm, _ := patroni.Harm(name, s.Commit, false); harm == "" {
			continue
		}
		out = append(out, api.Danger{Name: name, Value: s.Commit, Whose: fmt.Sprintf("subscription %s in database %s", s.Name, s.Database), Commits: true,
			Harm: "changes are confirmed to the publisher before a second node has them, and are missing after the loss of the primary",
			Command: fmt.Sprintf("pgha psql -d %s -c %s", sqladmin.QuoteShell(s.Database),
				sqladmin.QuoteShell("ALTER SUBSCRIPTION "+pgx.Identifier{s.Name}.Sanitize()+" SET (synchronous_commit = on)"))})
	}
	return out
}

// few names the first ones and counts the others, of which command shows all: a program
// may have given each of its thousands of roles the same setting.
func few(own []api.Danger, others, command string) []api.Danger {
	if len(own) <= ownTold {
		return own
	}
	slices.SortStableFunc(own, func(a, b api.Danger) int { return boolInt(b.Commits) - boolInt(a.Commits) })
	more := own[ownTold]
	more.Value, more.Whose, more.Command = "…", fmt.Sprintf("%d more %s", len(own)-ownTold, others), command
	return append(own[:ownTold:ownTold], more)
}

// owner says whose a setting of a role, a database or both is, "" for all that have no
// other, and how a statement begins that changes it.
func owner(role, database string) (whose, alter string) {
	quote := func(s string) string { return pgx.Identifier{s}.Sanitize() }
	switch {
	case role == "" && database == "":
		return "", "ALTER ROLE ALL"
	case role == "":
		return "database " + database, "ALTER DATABASE " + quote(database)
	case database == "":
		return "role " + role, "ALTER ROLE " + quote(role)
	}
	return fmt.Sprintf("role %s in database %s", role, database), fmt.Sprintf("ALTER ROLE %s IN DATABASE %s", quote(role), quote(database))
}
