package restore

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
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// KeyPoints is the etcd key of the restore points, relative to the cluster prefix.
const KeyPoints = "restore-points"

// maxPoints limits the recorded points. The oldest record is dropped first, but its point stays restorable.
const maxPoints = 500

// maxListedPoints limits the names in the warning about an unknown point.
const maxListedPoints = 3

// pointTime returns when a restore point was created, or zero if unknown, for example if it was created directly in PostgreSQL.
func (r *Manager) pointTime(ctx context.Context, name string) time.Time {
	points, _, err := readPoints(ctx, r.n)
	i := slices.IndexFunc(points, func(p api.Point) bool { return p.Name == name })
	if err != nil || i < 0 {
		return time.Time{}
	}
	return points[i].At
}

func readPoints(ctx context.Context, n *node.Node) (points []api.Point, rev int64, err error) {
	store, err := n.Store()
	if err != nil {
		return nil, 0, err
	}
	rev, _, err = store.Value(ctx, KeyPoints, &points)
	return points, rev, err
}

// recordPoint stores a restore point in etcd. Names must be unique, because PostgreSQL stops at the first match.
func recordPoint(ctx context.Context, n *node.Node, p api.Point) error {
	points, rev, err := readPoints(ctx, n)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(points, func(old api.Point) bool { return old.Name == p.Name }); i >= 0 {
		return cluster.Errorf(cluster.CodeConflict, "there is a restore point %q already, of %s: choose another name",
			p.Name, formatTime(points[i].At))
	}
	return putPoints(ctx, n, append(points[max(0, len(points)-maxPoints+1):], p), rev)
}

// deletePointRecord removes the record of a point that PostgreSQL refused to create, if it still equals p.
func deletePointRecord(ctx context.Context, n *node.Node, p api.Point) error {
	points, rev, err := readPoints(ctx, n)
	if err != nil {
		return err
	}
	return putPoints(ctx, n, slices.DeleteFunc(points, func(old api.Point) bool { return old.Name == p.Name && old.At.Equal(p.At) }), rev)
}

func putPoints(ctx context.Context, n *node.Node, points []api.Point, rev int64) error {
	value, err := json.Marshal(points)
	if err != nil {
		return fmt.Errorf("encode restore points: %w", err)
	}
	key := cluster.NewStore(nil, n.State.ClusterID).Prefix() + KeyPoints
	unchanged := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
	_, done, err := cluster.CompareAndSwap(ctx, n.Etcd, cluster.SwapTimeout, unchanged, clientv3.OpPut(key, string(value)))
	if err != nil {
		return fmt.Errorf("note the restore point: %w", err)
	}
	if !done {
		return cluster.Errorf(cluster.CodeConflict, "somebody else makes a restore point just now: repeat")
	}
	return nil
}

// validatePointName refuses a name that --to would not accept.
func validatePointName(name string) error {
	t, err := parseTarget(pointPrefix+name, time.Now(), time.Local)
	if err == nil && t.point != strings.TrimSpace(name) {
		err = cluster.Errorf(cluster.CodeBadRequest, "%q is no name of a restore point", name)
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
		Title: fmt.Sprintf("Make the restore point %q", req.Name),
		Steps: []string{fmt.Sprintf("%s notes it in its WAL, and brings that to the store.", m.Name)},
	}, nil
}

// createPoint creates a restore point and waits until it is archived.
func createPoint(ctx context.Context, n *node.Node, run *ops.Run, req api.PointRequest) (out api.Point, err error) {
	if err := validatePointName(req.Name); err != nil {
		return out, err
	}
	w := n.World()
	if w.Backups == nil || !w.Backups.On {
		return out, cluster.Errorf(cluster.CodeConflict, "backups are off, and nobody could go back to it: pgha backup on STORE")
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
	// Read the time first, so that any backup completed by then precedes the point.
	if err := conn.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&out.At); err != nil {
		return out, fmt.Errorf("ask the primary for the time: %w", err)
	}
	out.At = out.At.UTC()
	if err := recordPoint(ctx, n, out); err != nil {
		return out, err
	}
	_, err = conn.Exec(ctx, "SELECT pg_create_restore_point($1)", out.Name)
	var refusal *pgconn.PgError
	if errors.As(err, &refusal) {
		return out, errors.Join(cluster.Errorf(cluster.CodeConflict, "%s", refusal.Message), deletePointRecord(ctx, n, out))
	}
	if err != nil {
		return out, fmt.Errorf("it is not known whether the restore point was made, so choose another name: %w", err)
	}
	run.IfAborted("the restore point is made, and reaches the store when WAL does: see pgha status")
	archiveCtx, cancel := context.WithTimeoutCause(ctx, archiveTimeout, fmt.Errorf("not archived within %s", archiveTimeout))
	defer cancel()
	if err := switchAndArchiveWAL(archiveCtx, conn); err != nil {
		return out, fmt.Errorf("bring the restore point to the store: %w", err)
	}
	run.IfAborted("")
	run.Report("the restore point %q is in the store: pgha restore --to %q goes back to it", out.Name, pointPrefix+out.Name)
	n.Event(api.EventOperation, m.Name, run.Actor(), "restore point %q", out.Name)
	return out, nil
}
