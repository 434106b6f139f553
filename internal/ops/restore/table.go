package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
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

// Limits in bytes. A table's name may be two identifiers that consist of doubled quotes.
const (
	maxDatabaseName = 63
	maxTableName    = 257
)

func validName(kind, name string, limit int) error {
	if len(name) > limit || strings.ContainsRune(name, 0) || !utf8.ValidString(name) {
		return cluster.Errorf(cluster.CodeBadRequest, "invalid %s name %.70q: use at most %d bytes of UTF-8 text", kind, name, limit)
	}
	return nil
}

func connectToPrimary(n *node.Node) tablerestore.Connect {
	return func(ctx context.Context, database string) (*pgx.Conn, error) {
		m, err := n.Primary(ctx)
		if err != nil {
			return nil, err
		}
		return n.ConnectPostgres(ctx, m, database)
	}
}

// checkTable finds bad input before the backup is copied. It returns the schema for the rows of a table that still exists.
func checkTable(ctx context.Context, n *node.Node, req api.TableRequest) (string, error) {
	if req.Table == "" {
		return "", cluster.Errorf(cluster.CodeBadRequest, "--table needs the name of a table, such as orders or sales.orders")
	}
	t, err := parseRequest(n, req.To, req.Asked)
	if err := cmp.Or(err, validName("table", req.Table, maxTableName), validName("database", req.Database, maxDatabaseName)); err != nil {
		return "", err
	}
	conn, err := tablerestore.OpenLive(ctx, connectToPrimary(n), cmp.Or(req.Database, "postgres"))
	if err != nil {
		return "", err
	}
	return tablerestore.SchemaFor(cmp.Or(t.At, requestTime(req.Asked))), conn.Close(ctx)
}

// describeSource is the step of a plan that provides the restored copy.
func (h sideHost) describeSource() string {
	if h.existing != nil {
		return fmt.Sprintf("The restored copy on %s is read and kept.", h.name)
	}
	return fmt.Sprintf("%s restores a temporary copy of all databases (%s).", h.name, formatBytes(h.statuses[h.name].Value.Size))
}

func planTable(ctx context.Context, n *node.Node, req api.TableRequest) (api.Plan, error) {
	schema, err := checkTable(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	c, err := chooseSideHost(ctx, n, req.BesideRequest)
	if err != nil {
		return api.Plan{}, err
	}
	return api.Plan{
		Title: fmt.Sprintf("Restore table %s as of %s", req.Table, c.to),
		Steps: []string{
			c.describeSource(),
			"A dropped table is created again in one transaction, with its rows, partitions, types, sequences, indexes, owner and grants.",
			fmt.Sprintf("If the table still exists, it is not changed: the old rows go into the schema %s.", schema),
			"The table's functions run with the rights of its owner, even if that is a superuser.",
			"Dependent views, publication entries, and other tables' keys and defaults are listed, but not restored.",
			"A publication of all tables, or of the whole schema, sends the restored rows to its subscribers.",
		},
		Clients: "While the table's foreign keys are checked, writes to the tables that they reference wait.",
	}, nil
}

func (m *Manager) restoreTable(ctx context.Context, n *node.Node, run *ops.Run, req api.TableRequest) (out api.RestoredTable, err error) {
	schema, err := checkTable(ctx, n, req)
	if err != nil {
		return out, err
	}
	err = m.withCopy(ctx, n, run, req.BesideRequest, func(member cluster.Member, to string) (err error) {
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

// withCopy calls use with the host and the target of a restored copy. It then removes the copy, unless that existed before.
func (m *Manager) withCopy(ctx context.Context, n *node.Node, run *ops.Run, req api.BesideRequest,
	use func(member cluster.Member, to string) error,
) error {
	existing, _ := listSideInstances(ctx, n) // runBeside reports busy and unreachable nodes
	b, err := m.runBeside(ctx, n, run, req)
	if err != nil {
		return err
	}
	member, err := n.Member(b.Node)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(existing, func(e api.Beside) bool { return e.Node == b.Node }) {
		defer removeTemporaryCopy(ctx, n, run, member)
	}
	return use(member, b.To)
}

// sideAt returns this node's restored copy, which must have the target to.
func (m *Manager) sideAt(to string) (*sideInstance, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.side == nil || m.side.info.To != to {
		return nil, cluster.Errorf(cluster.CodeConflict, "the restored copy of %s was removed meanwhile: see pgha events, and repeat the command", to)
	}
	return m.side, nil
}

// removeTemporaryCopy retries briefly, because an interrupted load may still be using the copy.
func removeTemporaryCopy(ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member) {
	ctx = context.WithoutCancel(ctx)
	err := poll.Retry(ctx, time.Second, 10*time.Second, func() error {
		_, err := DropSideTask.RunOn(ctx, n, m, node.None{})
		return err
	})
	if err != nil {
		run.Report("%s: the temporary copy was not removed (%v): run pgha restore drop", m.Name, err)
		return
	}
	run.Report("%s: the temporary copy is removed", m.Name)
}

func (m *Manager) loadTable(ctx context.Context, req tableLoad) (result tablerestore.Result, err error) {
	ctx, release, err := m.beginJob(ctx, "the restore of a table")
	if err != nil {
		return result, err
	}
	defer release()
	s, err := m.sideAt(req.To)
	if err != nil {
		return result, err
	}
	databases := []string{req.Database}
	if req.Database == "" {
		if databases, err = s.databases(ctx); err != nil {
			return result, s.claim.Explain(err)
		}
	}
	defer stall.Watch(ctx, loadProbe(connectToPrimary(m.n), loadProbeInterval))()
	result, err = tablerestore.Request{
		Table: req.Table, Databases: databases, Schema: req.Schema, Source: s.connect, Live: connectToPrimary(m.n),
		BinDir: s.BinDir, WorkDir: s.Dir, Command: s.Command,
	}.Run(s.claim.Bind(ctx))
	return result, s.claim.Explain(err)
}
