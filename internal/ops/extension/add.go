package extension

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// adder adds extensions. It changes settings and restarts nodes through the runner's operations.
type adder struct{ runner *ops.Runner }

// work is what remains to be done for a request.
type work struct {
	owner       string
	pkg, suffix string           // the package, and its name in the setting
	lacking     []cluster.Member // the nodes without the extension's files
	changes     []config.Change  // of parameters; they need a restart
	restart     api.RestartRequest
	serialCron  bool
}

// inspect checks a request against the database and all data nodes.
func inspect(ctx context.Context, n *node.Node, in api.ExtensionRequest) (w work, err error) {
	if err := checkRequest(n, in); err != nil {
		return w, err
	}
	w.pkg = in.Package
	if suffix := recipes[in.Name].pkg; w.pkg == "" && suffix != "" {
		w.pkg = cluster.ExtensionPackage(suffix, n.Config.PGMajor())
	}
	if w.pkg != "" {
		w.suffix, err = cluster.ExtensionPackageSuffix(w.pkg, n.Config.PGMajor())
		if err != nil {
			return w, err
		}
	}
	if err := onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error { return w.inspectDatabase(ctx, n, conn, in) }); err != nil {
		return w, err
	}
	w.restart = api.RestartRequest{Rolling: true}
	if names := n.DataNodes(); len(names) == 1 {
		w.restart = api.RestartRequest{Node: names[0]}
	}
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData {
			continue
		}
		if err := w.inspectNode(ctx, n, m, in); err != nil {
			return w, refuseSilentNode(m, err)
		}
	}
	if len(w.lacking) > 0 && w.pkg == "" {
		return w, refuse("%s lacks the extension %s, and pgha does not know its package: check the name, or add --package %s",
			w.lacking[0].Name, in.Name, cluster.ExtensionPackage("NAME", n.Config.PGMajor()))
	}
	return w, nil
}

func refuseSilentNode(m cluster.Member, err error) error {
	return refuse("all data nodes need the extension, but PostgreSQL on %s does not answer (%v): see pgha status", m.Name, err)
}

// inspectScripts returns the refusals of [create] early, as far as the installed files allow.
func (w *work) inspectScripts(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest) error {
	var creatable bool
	err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_available_extensions WHERE name = $1 AND installed_version IS NULL), "+
		"$1 = 'pg_cron' AND ("+serialCronSQL+")", in.Name).Scan(&creatable, &w.serialCron)
	if err != nil || !creatable {
		return err
	}
	members, err := resolve(ctx, conn, nil, in.Name, in.Schema)
	if err != nil {
		return err
	}
	return cmp.Or(checkExposure(ctx, conn, members), checkTopologyPath(ctx, conn, members))
}

func (w *work) inspectDatabase(ctx context.Context, n *node.Node, conn *pgx.Conn, in api.ExtensionRequest) error {
	if err := w.inspectScripts(ctx, conn, in); err != nil {
		return err
	}
	var cronDatabase string
	var superuserPartman bool
	err := conn.QueryRow(ctx, `SELECT pg_get_userbyid(datdba), coalesce(current_setting('cron.database_name', true), datname),
		EXISTS (SELECT FROM pg_settings JOIN pg_roles ON rolname = setting WHERE name = 'pg_partman_bgw.role' AND rolsuper)
		FROM pg_database WHERE datname = current_database()`).Scan(&w.owner, &cronDatabase, &superuserPartman)
	switch {
	case err != nil:
		return err
	case in.Name == "pg_partman" && superuserPartman:
		return refuse("pg_partman's worker runs as a superuser and would act on the owner's configuration: "+
			"pgha config set postgresql.pg_partman_bgw.role=%s", w.owner)
	case in.Name != "pg_cron" || cronDatabase == in.Database:
		return nil
	}
	return pgsession.InDatabase(ctx, n.ConnectPrimary, cronDatabase, func(other *pgx.Conn) error {
		var used bool
		if err := other.QueryRow(ctx, "SELECT to_regclass('cron.job') IS NOT NULL").Scan(&used); err != nil || !used {
			return err
		}
		return refuse("pg_cron serves one database of a cluster, and %s has it: drop it there first", cronDatabase)
	})
}

// inspectNode goes by the running server, so that a repeated command completes an interrupted restart.
func (w *work) inspectNode(ctx context.Context, n *node.Node, m cluster.Member, in api.ExtensionRequest) error {
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var available bool
	var libraries, cronDatabase string
	err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_available_extensions WHERE name = $1), current_setting('shared_preload_libraries'),
		coalesce(current_setting('cron.database_name', true), '')`, in.Name).Scan(&available, &libraries, &cronDatabase)
	if !available {
		w.lacking = append(w.lacking, m)
	}
	library, isCron := recipes[in.Name].library, in.Name == "pg_cron"
	if library != "" && !slices.Contains(config.SplitLibraries(libraries), library) || isCron && cronDatabase != in.Database {
		w.changes = []config.Change{{Key: config.ParameterPrefix + config.PreloadParameter, Op: config.ChangeAdd, Value: library}}
		if isCron {
			w.changes = append(w.changes, config.Change{Key: config.ParameterPrefix + "cron.database_name", Value: in.Database})
		}
	}
	return err
}

func (a adder) plan(ctx context.Context, n *node.Node, in api.ExtensionRequest) (p api.Plan, err error) {
	w, err := inspect(ctx, n, in)
	if err != nil {
		return p, err
	}
	p.Title = fmt.Sprintf("Add the extension %s to the database %s", in.Name, in.Database)
	for _, m := range w.lacking {
		p.Steps = append(p.Steps, fmt.Sprintf("%s installs %s, without upgrading PostgreSQL.", m.Name, w.pkg))
	}
	if len(w.changes) > 0 {
		restart, err := ops.PlanNested(ctx, a.runner, api.OpRestart, w.restart)
		if err != nil {
			return p, fmt.Errorf("%s needs a restart of PostgreSQL: %w", in.Name, err)
		}
		p.Steps = append(p.Steps, fmt.Sprintf("The settings change so that PostgreSQL preloads %s, which needs a restart.", in.Name))
		p.Steps = append(p.Steps, restart.Steps...)
		p.Clients, p.Warning = restart.Clients, restart.Warning
	}
	p.Steps = append(p.Steps, "The extension and those that it requires are created, unless they exist.",
		describeRights(w.owner, in.Name)+".")
	if w.serialCron {
		p.Steps = append(p.Steps, "Note: "+serialCronWarning)
	}
	return p, nil
}

func describeRights(owner, extension string) string {
	return fmt.Sprintf("The owner %s may %s", owner, cmp.Or(recipes[extension].rights, "use what the extension offers to every user"))
}

func (a adder) add(ctx context.Context, n *node.Node, r *ops.Run, in api.ExtensionRequest) (api.ExtensionRequest, error) {
	if _, err := a.plan(ctx, n, in); err != nil {
		return in, err
	}
	w, err := inspect(ctx, n, in)
	if err == nil {
		err = a.prepareNodes(ctx, n, r, w)
	}
	if err == nil {
		w, err = inspect(ctx, n, in)
	}
	switch {
	case err != nil:
		return in, err
	case len(w.lacking) > 0:
		return in, refuse("the package %s does not provide the extension %s on %s", w.pkg, in.Name, w.lacking[0].Name)
	case len(w.changes) > 0:
		return in, refuse("a node overrides the settings for %s: see pgha config show", in.Name)
	}
	r.IfAborted("the database is unchanged; repeat the command to continue")
	var undumpable, newer string
	err = onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error {
		if err := createAndGrant(ctx, conn, in, w.owner); err != nil {
			return err
		}
		const query = "SELECT (" + undumpableSQL + "), " + updateSQL + " FROM pg_extension WHERE extname = $1"
		return conn.QueryRow(ctx, query, in.Name, w.owner).Scan(&undumpable, &newer)
	})
	if err != nil {
		return in, err
	}
	r.Report("database %s has the extension %s. %s", in.Database, in.Name, describeRights(w.owner, in.Name))
	if w.serialCron {
		r.Report("warning: %s", serialCronWarning)
	}
	if newer != "" {
		r.Report("note: it keeps its version. For version %s, run: %s", newer, UpdateCommand(in.Database, in.Name))
	}
	if undumpable != "" {
		r.Report("note: the owner cannot read all rows of %s, so its pg_dump needs --exclude-table-data for each", undumpable)
	}
	n.Event(api.EventConfig, "", r.Actor(), "extension %s was added to database %s", in.Name, in.Database)
	return in, nil
}

// prepareNodes installs the package, records it for future nodes, and restarts PostgreSQL with the extension's parameters.
func (a adder) prepareNodes(ctx context.Context, n *node.Node, r *ops.Run, w work) error {
	for _, m := range w.lacking {
		r.Report("%s: installing %s", m.Name, w.pkg)
		_, err := installTask.RunOn(ctx, n, m, api.ExtensionRequest{Package: w.pkg})
		switch {
		case apt.IsPrimaryInUse(err):
			return refuse("%s needs newer PostgreSQL packages than %s has: run pgha upgrade postgres, and repeat the command", w.pkg, m.Name)
		// If the update of apt's lists has failed too, the sources may well have the package.
		case err != nil && strings.Contains(err.Error(), "Unable to locate package") && !strings.Contains(err.Error(), "apt-get update"):
			return refuse("apt on %s has no package %s: add a source that has it on each data node, and repeat the command", m.Name, w.pkg)
		case err != nil:
			return fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	changes := w.changes
	// An extension that was built by hand has no package to record.
	if w.pkg != "" && !slices.Contains(n.World().Settings.ExtensionPackages, w.suffix) && apt.IsInstalled(ctx, w.pkg) {
		changes = append(changes, config.Change{Key: "extension_packages", Op: config.ChangeAdd, Value: w.suffix})
	}
	if len(changes) == 0 {
		return nil
	}
	if err := ops.RunNested(ctx, a.runner, r, api.OpConfig, api.SettingsRequest{Changes: changes}); err != nil || len(w.changes) == 0 {
		return err
	}
	w.restart.Pending = true
	return ops.RunNested(ctx, a.runner, r, api.OpRestart, w.restart)
}
