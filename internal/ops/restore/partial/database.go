package partial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/run"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/postgres/tablerestore"
	"pgha/internal/pg/sqladmin"
)

// databaseTask loads a database from the node's restored copy into the primary, and returns notes.
var databaseTask = node.Task[api.RecreateRequest, []string]{Name: "restore-database"}

// asConflict turns a refusal of sqladmin into one of the API.
func asConflict(err error) error {
	if r, ok := errors.AsType[*sqladmin.Refusal](err); ok {
		return cluster.Errorf(cluster.CodeConflict, "%s", r.Message)
	}
	return err
}

// checkDatabase finds bad input before the backup is copied.
func checkDatabase(ctx context.Context, n *node.Node, req api.RecreateRequest) error {
	_, err := target.ParseRequest(n, req.To, req.Asked)
	if err := cmp.Or(err, target.CheckDatabaseName(req.Database), node.RequireOneVersion(n.World().Members)); err != nil {
		return err
	}
	return asConflict(sqladmin.CanRecreate(ctx, n.ConnectPrimary, req.Database))
}

func planDatabase(ctx context.Context, n *node.Node, req api.RecreateRequest) (api.Plan, error) {
	if err := checkDatabase(ctx, n, req); err != nil {
		return api.Plan{}, err
	}
	c, err := sidecopy.ChooseHost(ctx, n, req.BesideRequest)
	if err != nil {
		return api.Plan{}, err
	}
	return api.Plan{
		Title: fmt.Sprintf("Restore database %s as of %s", api.Printable(req.Database), c.To),
		Steps: []string{
			c.DescribeSource(),
			"The database is created again with its data, settings, privileges and jobs. Unlogged tables are empty, and logical slots are lost.",
			"A user that was dropped meanwhile returns only if it owns objects, and without a login.",
		},
		Clients: "The database accepts clients when it is complete.",
		Warning: "pg_restore runs the functions in the database's constraints and generated columns as the superuser: " +
			"restore only a database whose owners you trust.",
	}, nil
}

func restoreDatabase(ctx context.Context, n *node.Node, r *ops.Run, req api.RecreateRequest,
) (api.RecreateRequest, error) {
	if err := checkDatabase(ctx, n, req); err != nil {
		return req, err
	}
	name := api.Printable(req.Database)
	err := sidecopy.WithCopy(ctx, n, r, req.BesideRequest, func(member cluster.Member, to string) error {
		req.To = to
		r.Report("%s: loading database %s into the primary", member.Name, name)
		r.IfAborted("if pgha db list shows %s, it may be incomplete and refuse clients: drop it, and repeat the command", name)
		notes, err := databaseTask.RunOn(ctx, n, member, req)
		if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeConflict {
			r.IfAborted("")
		}
		for _, note := range notes {
			r.Report("note: %s", api.Printable(note))
		}
		return err
	})
	if err != nil {
		return req, err
	}
	r.Report("database %s is back as of %s", name, req.To)
	n.Event(api.EventConfig, "", r.Actor(), "database %s of %s was restored", name, req.To)
	return req, nil
}

// loadDatabase serves [databaseTask].
func (l *Loader) loadDatabase(ctx context.Context, req api.RecreateRequest) ([]string, error) {
	ctx, release, err := l.jobs.Begin(ctx, "the restore of a database")
	if err != nil {
		return nil, err
	}
	defer release()
	s, err := l.keeper.At(req.To)
	if err != nil {
		return nil, err
	}
	// All steps use one node, so that a failover in between fails the restore.
	primary, err := l.n.Primary(ctx)
	if err != nil {
		return nil, err
	}
	defer stall.Watch(ctx, loadProbe(l.n.ConnectPrimary, loadProbeInterval))()
	notes, err := sqladmin.Recreation{
		Name: req.Database, Copy: s.Connect,
		Live: func(ctx context.Context, database string) (*pgx.Conn, error) {
			return l.n.ConnectPostgres(ctx, primary, database)
		},
		Transfer: func(ctx context.Context, create bool, args ...string) error {
			// A prepared transaction in the copy never releases its locks.
			dump := s.Command(ctx, filepath.Join(s.BinDir, "pg_dump"),
				slices.Concat([]string{"--format=custom", "--compress=0", "--lock-wait-timeout=60s"}, args)...)
			dump.Env = append(dump.Env, "PGHOST="+s.Info.SocketDir, fmt.Sprint("PGPORT=", engine.Port), "PGUSER=postgres",
				"PGDATABASE="+req.Database, "PGOPTIONS="+pgsession.SuperuserOptions(l.n.Config.PGMajor()))
			if create {
				return pipeDump(dump, l.pgRestore(ctx, primary, "postgres", "--create"))
			}
			return pipeDump(dump, l.pgRestore(ctx, primary, req.Database))
		},
	}.Run(s.Claim.Bind(ctx))
	return notes, s.Claim.Explain(asConflict(err))
}

// pgRestore prepares a pg_restore into a member. It runs as root, who alone can read the operator's certificate.
func (l *Loader) pgRestore(ctx context.Context, to cluster.Member, database string, args ...string) *exec.Cmd {
	cert := config.AdminBundlePath(l.n.Paths)
	mode, caFile := l.n.PKI.PostgresVerification()
	env := []string{
		"PGHOST=" + to.Addr.String(), fmt.Sprint("PGPORT=", to.Ports.Postgres), "PGDATABASE=" + database, "PGCONNECT_TIMEOUT=30",
		"PGSSLMODE=" + mode, "PGSSLROOTCERT=" + caFile, "PGSSLCERT=" + cert, "PGSSLKEY=" + cert,
		"PGAPPNAME=" + tablerestore.ApplicationName,
		// The commit that admits the clients waits for the replica.
		"PGOPTIONS=" + pgsession.SuperuserOptions(l.n.Config.PGMajor()) + " -c synchronous_commit=local",
	}
	return run.Isolated(ctx, nil, env, filepath.Join(l.n.Config.Postgres.BinDir, "pg_restore"),
		append(args, "--exit-on-error", "--dbname=user=postgres keepalives_idle=30 keepalives_interval=10")...)
}

// pipeDump runs both programs, and fails if either does. Each end of the pipe closes with its program, which ends the other.
func pipeDump(dump, load *exec.Cmd) error {
	reader, writer, err := os.Pipe()
	if err != nil {
		return err
	}
	dump.Stdout, load.Stdin = writer, reader
	dumped := make(chan error, 1)
	go func() {
		_, err := run.Capture(dump)
		dumped <- errors.Join(err, writer.Close())
	}()
	_, err = run.Capture(load)
	err = errors.Join(err, reader.Close())
	if err := errors.Join(err, <-dumped); err != nil {
		return fmt.Errorf("load the database with pg_dump and pg_restore: %w", err)
	}
	return nil
}

func databaseArguments(req api.RecreateRequest) (api.BesideRequest, ops.CommandLine) {
	return req.BesideRequest, ops.CommandLine("").Option("dropped-database", req.Database)
}

// DatabaseOperation returns pgha restore --dropped-database.
func DatabaseOperation() ops.Spec {
	return sidecopy.Implement(api.OpRestoreDatabase, ops.DataNode|ops.Commit, databaseArguments, planDatabase, restoreDatabase)
}
