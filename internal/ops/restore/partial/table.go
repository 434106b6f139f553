package partial

import (
	"cmp"
	"context"
	"errors"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/postgres/tablerestore"
)

// tableTask loads a table from the node's restored copy into the primary.
var tableTask = node.Task[tableLoad, tablerestore.Result]{Name: "restore-table"}

type tableLoad struct {
	To       string `json:"to"` // the target that the copy must have
	Table    string `json:"table"`
	Database string `json:"database,omitempty"`
	Schema   string `json:"schema"`
}

// checkTable finds bad input before the backup is copied. It returns the schema for the rows of a table that still exists.
func checkTable(ctx context.Context, n *node.Node, req api.TableRequest) (string, error) {
	if req.Table == "" {
		return "", cluster.Errorf(cluster.CodeBadRequest, "--table needs the name of a table, such as orders or sales.orders")
	}
	t, err := target.ParseRequest(n, req.To, req.Asked)
	if err := cmp.Or(err, target.CheckTableName(req.Table), target.CheckDatabaseName(req.Database)); err != nil {
		return "", err
	}
	conn, err := tablerestore.OpenLive(ctx, n.ConnectPrimary, cmp.Or(req.Database, "postgres"))
	if err != nil {
		return "", err
	}
	return tablerestore.SchemaFor(cmp.Or(t.At, target.RequestTime(req.Asked))), conn.Close(ctx)
}

func restoreTable(ctx context.Context, n *node.Node, run *ops.Run, req api.TableRequest) (out api.RestoredTable, err error) {
	schema, err := checkTable(ctx, n, req)
	if err != nil {
		return out, err
	}
	err = sidecopy.WithCopy(ctx, n, run, req.BesideRequest, func(member cluster.Member, to string) (err error) {
		run.Report("%s: loading table %s into the primary", member.Name, api.Printable(req.Table))
		out.To = to
		out.Result, err = tableTask.RunOn(ctx, n, member, tableLoad{to, req.Table, req.Database, schema})
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, node.ErrUnresponsive) {
				run.IfAborted("the table was restored either completely or not at all")
			}
			return err
		}
		n.Event(api.EventOperation, member.Name, run.Actor(), "table %s of %s was restored as %s", out.Table, to, out.Into)
		return nil
	})
	return out, err
}

// loadTable serves [tableTask]. If the request names no database, the table is looked for in all of them.
func (l *Loader) loadTable(ctx context.Context, req tableLoad) (result tablerestore.Result, err error) {
	ctx, release, err := l.jobs.Begin(ctx, "the restore of a table")
	if err != nil {
		return result, err
	}
	defer release()
	s, err := l.keeper.At(req.To)
	if err != nil {
		return result, err
	}
	databases := []string{req.Database}
	if req.Database == "" {
		if databases, err = s.Databases(ctx); err != nil {
			return result, s.Claim.Explain(err)
		}
	}
	defer stall.Watch(ctx, loadProbe(l.n.ConnectPrimary, loadProbeInterval))()
	result, err = tablerestore.Request{
		Table: req.Table, Databases: databases, Schema: req.Schema, Source: s.Connect, Live: l.n.ConnectPrimary,
		BinDir: s.BinDir, WorkDir: s.Dir, Command: s.Command,
	}.Run(s.Claim.Bind(ctx))
	return result, s.Claim.Explain(err)
}

func tableArguments(req api.TableRequest) (api.BesideRequest, ops.CommandLine) {
	return req.BesideRequest, ops.CommandLine("").Option("table", req.Table).Option("database", req.Database)
}

// TableOperation returns pgha restore --table.
func TableOperation() ops.Spec {
	return sidecopy.Implement(api.OpRestoreTable, ops.DataNode|ops.Commit, tableArguments, planTable, restoreTable)
}
