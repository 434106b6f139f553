package points

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
)

// Key is the etcd key of the restore points, relative to the cluster prefix.
const Key = "restore-points"

// maxPoints limits the recorded points. The oldest record is dropped first, but its point stays restorable.
const maxPoints = 500

// Record is a restore point in etcd.
type Record struct {
	api.Point
	// Position lies just before the point. Older versions neither write nor keep it, and then the time selects the backup and timeline.
	Position target.Position `json:"position,omitzero"`
}

// Find returns the record of a restore point, or zero if unknown, for example if it was created directly in PostgreSQL.
func Find(ctx context.Context, n *node.Node, name string) Record {
	points, _, err := Read(ctx, n)
	i := slices.IndexFunc(points, func(p Record) bool { return p.Name == name })
	if err != nil || i < 0 {
		return Record{}
	}
	return points[i]
}

// Time returns when a restore point was created, or zero if unknown.
func Time(ctx context.Context, n *node.Node, name string) time.Time {
	return Find(ctx, n, name).At
}

// Read returns the recorded points, oldest first, and the etcd revision of that list.
func Read(ctx context.Context, n *node.Node) (points []Record, rev int64, err error) {
	store, err := n.Store()
	if err != nil {
		return nil, 0, err
	}
	rev, _, err = store.Value(ctx, Key, &points)
	return points, rev, err
}

// recordPoint stores a restore point in etcd. Names must be unique, because PostgreSQL stops at the first match.
func recordPoint(ctx context.Context, n *node.Node, p Record) error {
	points, rev, err := Read(ctx, n)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(points, func(old Record) bool { return old.Name == p.Name }); i >= 0 {
		return cluster.Errorf(cluster.CodeConflict, "a restore point %q already exists, created at %s: choose another name",
			p.Name, message.Time(points[i].At))
	}
	return putPoints(ctx, n, append(points[max(0, len(points)-maxPoints+1):], p), rev)
}

// deletePointRecord removes the record of a point that PostgreSQL refused to create, if it still equals p.
func deletePointRecord(ctx context.Context, n *node.Node, p api.Point) error {
	points, rev, err := Read(ctx, n)
	if err != nil {
		return err
	}
	return putPoints(ctx, n, slices.DeleteFunc(points, func(old Record) bool { return old.Name == p.Name && old.At.Equal(p.At) }), rev)
}

func putPoints(ctx context.Context, n *node.Node, points []Record, rev int64) error {
	value, err := json.Marshal(points)
	if err != nil {
		return fmt.Errorf("encode restore points: %w", err)
	}
	key := cluster.NewStore(nil, n.State.ClusterID).Prefix() + Key
	unchanged := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
	_, done, err := cluster.CompareAndSwap(ctx, n.Etcd, cluster.SwapTimeout, unchanged, clientv3.OpPut(key, string(value)))
	if err != nil {
		return fmt.Errorf("record the restore point: %w", err)
	}
	if !done {
		return cluster.Errorf(cluster.CodeConflict, "another command is creating a restore point: try again")
	}
	return nil
}

// validatePointName refuses a name that --to would not accept.
func validatePointName(name string) error {
	t, err := target.Parse(target.PointPrefix+name, time.Now(), time.Local)
	if err == nil && t.Point != strings.TrimSpace(name) {
		err = cluster.Errorf(cluster.CodeBadRequest, "%q is not a valid name for a restore point", name)
	}
	return err
}

func planPoint(ctx context.Context, n *node.Node, req api.PointRequest) (api.Plan, error) {
	if err := validatePointName(req.Name); err != nil {
		return api.Plan{}, err
	}
	m, err := n.Primary(ctx)
	if err != nil {
		return api.Plan{}, err
	}
	return api.Plan{
		Title: fmt.Sprintf("Create the restore point %q", req.Name),
		Steps: []string{fmt.Sprintf("%s writes the restore point to its WAL and archives that WAL.", m.Name)},
	}, nil
}

// Create creates a restore point and waits until it is archived.
func Create(ctx context.Context, n *node.Node, run *ops.Run, req api.PointRequest) (out api.Point, err error) {
	if err := validatePointName(req.Name); err != nil {
		return out, err
	}
	w := n.World()
	if w.Backups == nil || !w.Backups.On {
		return out, cluster.Errorf(cluster.CodeConflict, "backups are off, so a restore point would be unusable: pgha backup on STORE")
	}
	m, err := n.Primary(ctx)
	if err != nil {
		return out, err
	}
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return out, fmt.Errorf("connect to the primary %s: %w", m.Name, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	out.Name = strings.TrimSpace(req.Name)
	// Read the time and the position first, so that any backup completed by then precedes the point.
	var position target.Position
	err = conn.QueryRow(ctx, `SELECT clock_timestamp(), (lsn - '0/0')::bigint, ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::bigint
		FROM pg_current_wal_insert_lsn() lsn`).Scan(&out.At, &position.LSN, &position.Timeline)
	if err != nil {
		return out, fmt.Errorf("ask the primary for the time: %w", err)
	}
	out.At = out.At.UTC()
	if err := recordPoint(ctx, n, Record{out, position}); err != nil {
		return out, err
	}
	_, err = conn.Exec(ctx, "SELECT pg_create_restore_point($1)", out.Name)
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
		return out, errors.Join(cluster.Errorf(cluster.CodeConflict, "%s", refusal.Message), deletePointRecord(ctx, n, out))
	}
	if err != nil {
		return out, fmt.Errorf("the restore point may or may not have been created, so choose another name: %w", err)
	}
	run.IfAborted("the restore point was created, and is usable once its WAL is archived: see pgha status")
	archiveCtx, cancel := stall.WithLimit(ctx, archivewal.StallLimit)
	defer cancel()
	defer archivewal.ReportIfSlow(run)()
	if err := archivewal.Switch(archiveCtx, conn); err != nil {
		return out, fmt.Errorf("archive the restore point: %w", err)
	}
	run.IfAborted("")
	run.Report("the restore point %q is archived. To restore to it: pgha restore --to %q", out.Name, target.PointPrefix+out.Name)
	n.Event(api.EventOperation, m.Name, run.Actor(), "restore point %q", out.Name)
	return out, nil
}

// Operation returns pgha backup point.
func Operation() ops.Spec {
	return ops.Implement(api.OpBackupPoint, ops.DataNode, planPoint, Create)
}
