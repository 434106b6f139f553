package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/fsx"
	"pgha/internal/base/snapfile"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
)

const (
	maxSnapshotsPerKind  = 7
	snapshotInterval     = 24 * time.Hour
	snapshotPollInterval = time.Minute

	reasonDaily  = "daily"
	reasonManual = "manual"
	reasonBefore = "before" // followed by a dash and the operation
	// reasonBeforeRestore marks the state that a snapshot restore replaced.
	reasonBeforeRestore = reasonBefore + "-snapshot-restore"
)

// saveSnapshot saves the local etcd state in the snapshot directory, prunes old snapshots and returns the path.
func (n *Recovery) saveSnapshot(ctx context.Context, reason string) (string, error) {
	path, err := n.addSnapshot(ctx, reason)
	if err != nil {
		return "", err
	}
	return path, n.pruneSnapshots()
}

// addSnapshot is [Recovery.saveSnapshot] without pruning, for when an older snapshot is still needed.
func (n *Recovery) addSnapshot(ctx context.Context, reason string) (string, error) {
	dir := n.Paths.Snapshots()
	if err := fsx.MakeDir(dir, 0o700, -1, -1); err != nil {
		return "", err
	}
	at := time.Now().UTC()
	for attempt := 0; ; attempt++ {
		name := at.Format("20060102T150405") + "-" + reason
		if attempt > 0 {
			name += fmt.Sprintf("-%d", attempt)
		}
		path := filepath.Join(dir, name+api.SnapshotSuffix)
		err := n.saveSnapshotTo(ctx, path, reason, at)
		if errors.Is(err, fs.ErrExist) && attempt < 100 {
			continue
		}
		if err != nil {
			return "", err
		}
		return path, nil
	}
}

func (n *Recovery) saveSnapshotTo(ctx context.Context, path, reason string, at time.Time) error {
	srv := n.host.Etcd()
	if srv == nil {
		return n.NotReadyError()
	}
	rev, err := srv.Revision()
	if err != nil {
		return err
	}
	return srv.SaveSnapshot(ctx, path, api.SnapshotInfo{
		Cluster: n.State.ClusterName, ClusterID: n.State.ClusterID, Node: n.Config.Name, At: at.Truncate(time.Second), Revision: rev,
		Generation: max(n.host.SelfFence.Generation().Number, 1), Reason: reason, Version: api.Version,
	})
}

// prunable returns the files that exceed maxSnapshotsPerKind. Manual and unreadable snapshots are never pruned.
func prunable(all []api.SnapshotInfo) []string {
	var out []string
	counts := map[string]int{}
	for _, s := range all { // the newest first
		kind, _, _ := strings.Cut(s.Reason, "-")
		if s.Damaged != "" || kind == reasonManual {
			continue
		}
		if counts[kind]++; counts[kind] > maxSnapshotsPerKind {
			out = append(out, s.File)
		}
	}
	return out
}

func (n *Recovery) pruneSnapshots() error {
	all, err := api.ListSnapshots(n.Paths)
	if err != nil {
		return err
	}
	var errs []error
	for _, f := range prunable(all) {
		errs = append(errs, os.Remove(f))
	}
	return errors.Join(errs...)
}

func isDailyDue(all []api.SnapshotInfo, now time.Time) bool {
	for _, s := range all {
		if s.Reason == reasonDaily && s.Damaged == "" && now.Sub(s.At) < snapshotInterval && !s.At.After(now) {
			return false
		}
	}
	return true
}

// RunDailySnapshots takes a snapshot once a day.
func (n *Recovery) RunDailySnapshots(ctx context.Context) error {
	t := time.NewTicker(snapshotPollInterval)
	defer t.Stop()
	var last time.Time // when a current snapshot was last confirmed
	for {
		if time.Since(last) >= snapshotInterval/24 {
			done, err := n.ensureDailySnapshot(ctx)
			n.ProblemContext(ctx, api.CodeDailySnapshot, err)
			if done {
				last = time.Now()
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.nextTick(t.C):
		}
	}
}

// nextTick returns c, or a shorter timer until the first snapshot is possible.
func (n *Recovery) nextTick(c <-chan time.Time) <-chan time.Time {
	if n.host.SelfFence.Generation().Number == 0 {
		return time.After(time.Second)
	}
	return c
}

// ensureDailySnapshot takes a snapshot if it is due, and reports whether a current snapshot exists.
func (n *Recovery) ensureDailySnapshot(ctx context.Context) (bool, error) {
	srv := n.host.Etcd()
	if srv == nil || n.host.SelfFence.Generation().Number == 0 { // the cluster's state has not been read yet
		return false, nil
	}
	st, err := srv.Status(ctx)
	if err != nil || !st.HasLeader {
		return false, nil // without a quorum, the local state may be stale
	}
	all, err := api.ListSnapshots(n.Paths)
	if err != nil {
		return false, err
	}
	if !isDailyDue(all, time.Now()) {
		return true, nil
	}
	file, err := n.saveSnapshot(ctx, reasonDaily)
	if err != nil {
		return false, err
	}
	n.Log.Info("saved the cluster's state", "file", file)
	return true, nil
}

// SnapshotBefore takes a snapshot before a risky operation.
func (n *Recovery) SnapshotBefore(ctx context.Context, run *ops.Run) error {
	file, err := n.saveSnapshot(ctx, reasonBefore+"-"+run.Kind())
	if err != nil {
		return fmt.Errorf("save the cluster's state first: %w", err)
	}
	run.Report("the cluster's state is saved in %s", file)
	return nil
}

// openSnapshot verifies a snapshot and returns its keyspace, using dir for temporary files.
func openSnapshot(dir, file string) (api.SnapshotInfo, map[string][]byte, error) {
	var info api.SnapshotInfo
	dir, err := os.MkdirTemp(dir, ".snapshot-")
	if err != nil {
		return info, nil, fmt.Errorf("create a directory for the snapshot: %w", err)
	}
	db := filepath.Join(dir, "db")
	var keys map[string][]byte
	err = snapfile.Unpack(file, db, &info)
	if err == nil {
		keys, _, err = embedded.Keys(db)
	}
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		return info, nil, err
	}
	info.File = file
	// The metadata must match the contents.
	if _, ok := keys[cluster.Root+info.ClusterID+"/identity"]; !ok {
		return info, nil, fmt.Errorf("%w: %s: the snapshot names cluster %s but does not hold its state",
			snapfile.ErrCorrupt, file, info.ClusterID)
	}
	return info, keys, nil
}

func (n *Recovery) snapshotHandler(w http.ResponseWriter, r *http.Request) {
	var req api.SnapshotRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	info, err := n.takeSnapshot(r.Context(), req.File)
	api.Reply(w, info, err)
}

func (n *Recovery) takeSnapshot(ctx context.Context, file string) (api.SnapshotInfo, error) {
	var info api.SnapshotInfo
	var err error
	switch {
	case file == "":
		file, err = n.saveSnapshot(ctx, reasonManual)
	case !filepath.IsAbs(file):
		err = cluster.Errorf(cluster.CodeBadRequest, "%s is not an absolute path", file)
	default:
		err = n.saveSnapshotTo(ctx, file, reasonManual, time.Now().UTC())
	}
	if errors.Is(err, fs.ErrExist) {
		err = cluster.Errorf(cluster.CodeConflict, "%s already exists: choose another name", file)
	}
	if err != nil {
		return info, err
	}
	if err := snapfile.Read(file, &info); err != nil {
		return info, err
	}
	info.File = file
	if st, err := os.Stat(file); err == nil {
		info.Bytes = st.Size()
	}
	return info, nil
}
