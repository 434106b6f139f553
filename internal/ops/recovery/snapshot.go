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
	"pgha/internal/base/schedule"
	"pgha/internal/base/snapfile"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	maxSnapshotsPerKind  = 7
	snapshotInterval     = 24 * time.Hour
	snapshotPollInterval = 15 * time.Second

	reasonDaily  = "daily"
	reasonChange = "change"
	reasonManual = "manual"
	reasonBefore = "before" // followed by a dash and the operation
	// reasonBeforeRestore marks the state that a snapshot restore replaced.
	reasonBeforeRestore = reasonBefore + "-snapshot-restore"
)

// saveSnapshot saves the local etcd state in the snapshot directory, prunes old snapshots and returns the path.
func (r *Recovery) saveSnapshot(ctx context.Context, reason string) (string, error) {
	path, err := r.addSnapshot(ctx, reason)
	if err != nil {
		return "", err
	}
	return path, r.pruneSnapshots(path)
}

// addSnapshot is [Recovery.saveSnapshot] without pruning, for when an older snapshot is still needed.
func (r *Recovery) addSnapshot(ctx context.Context, reason string) (string, error) {
	dir := r.n.Paths.Snapshots()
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
		err := r.saveSnapshotTo(ctx, path, reason, at)
		if errors.Is(err, fs.ErrExist) && attempt < 100 {
			continue
		}
		if err != nil {
			return "", err
		}
		return path, nil
	}
}

func (r *Recovery) saveSnapshotTo(ctx context.Context, path, reason string, at time.Time) error {
	srv := r.deps.Etcd()
	if srv == nil {
		return r.n.NotReadyError()
	}
	rev, err := srv.Revision()
	if err != nil {
		return err
	}
	return srv.SaveSnapshot(ctx, path, api.SnapshotInfo{
		Cluster: r.n.State.ClusterName, ClusterID: r.n.State.ClusterID, Node: r.n.Config.Name, At: at.Truncate(time.Second), Revision: rev,
		Generation: max(r.deps.SelfFence.Generation().Number, 1), Reason: reason, Version: api.Version,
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

// pruneSnapshots deletes the oldest snapshots, but never the file keep.
func (r *Recovery) pruneSnapshots(keep string) error {
	all, err := api.ListSnapshots(r.n.Paths)
	if err != nil {
		return err
	}
	var errs []error
	for _, f := range prunable(all) {
		if f != keep {
			errs = append(errs, os.RemoveAll(f)) // another job may be pruning too
		}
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

// snapshotJob takes a snapshot once a day, starting when the cluster's state has been read.
func (r *Recovery) snapshotJob() schedule.Job {
	isCurrent := false
	return schedule.Job{
		Name: "save snapshots", While: func() bool { return r.deps.SelfFence.Generation().Number > 0 }, Every: time.Hour,
		Sooner: func() time.Duration {
			if isCurrent {
				return 0
			}
			return snapshotPollInterval
		},
		Run: func(ctx context.Context) error {
			var err error
			isCurrent, err = r.ensureDailySnapshot(ctx)
			r.n.ProblemContext(ctx, api.CodeDailySnapshot, err)
			return nil
		},
	}
}

// changeSnapshotJob keeps a snapshot with which this node can recover after a loss of its etcd data. The daily one may predate
// its join, the database or the backup settings.
func (r *Recovery) changeSnapshotJob() schedule.Job {
	var saved any
	state := func() any {
		w := r.n.World()
		return fmt.Sprint(node.MemberNames(w.Members), w.SettingsRev, w.View.SystemID, w.RestoredAt.Unix(),
			r.deps.Backups.SettingsRevision(), r.n.Generations().Joined.ID)
	}
	return schedule.Job{
		Name: "save snapshots of changes", On: state, Every: time.Hour,
		While: func() bool {
			w := r.n.World()
			// A snapshot from the middle of a restore would resume it.
			return w.ViewFresh && w.View.SystemID != "" && !w.RestoreUnfinished() &&
				r.deps.Etcd() != nil && r.n.Generations().Joined.Number > 0
		},
		Run: func(ctx context.Context) error {
			present := state()
			if present == saved {
				return nil
			}
			_, err := r.saveSnapshot(ctx, reasonChange)
			if err == nil {
				saved = present
			}
			return err
		},
	}
}

// ensureDailySnapshot takes a snapshot if it is due, and reports whether a current snapshot exists.
func (r *Recovery) ensureDailySnapshot(ctx context.Context) (bool, error) {
	srv := r.deps.Etcd()
	if srv == nil || r.deps.SelfFence.Generation().Number == 0 { // the cluster's state has not been read yet
		return false, nil
	}
	st, err := srv.Status(ctx)
	if err != nil || !st.HasLeader {
		return false, nil // without a quorum, the local state may be stale
	}
	all, err := api.ListSnapshots(r.n.Paths)
	if err != nil {
		return false, err
	}
	if !isDailyDue(all, time.Now()) {
		return true, nil
	}
	file, err := r.saveSnapshot(ctx, reasonDaily)
	if err != nil {
		return false, err
	}
	r.n.Log.Info("saved the cluster's state", "file", file)
	return true, nil
}

// SnapshotBefore takes a snapshot before a risky operation.
func (r *Recovery) SnapshotBefore(ctx context.Context, run *ops.Run) error {
	file, err := r.saveSnapshot(ctx, reasonBefore+"-"+run.Kind())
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

func (r *Recovery) snapshotHandler(w http.ResponseWriter, request *http.Request) {
	var req api.SnapshotRequest
	if err := api.Read(w, request, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	info, err := r.takeSnapshot(request.Context(), req.File)
	api.Reply(w, info, err)
}

func (r *Recovery) takeSnapshot(ctx context.Context, file string) (api.SnapshotInfo, error) {
	var info api.SnapshotInfo
	var err error
	switch {
	case file == "":
		file, err = r.saveSnapshot(ctx, reasonManual)
	case !filepath.IsAbs(file):
		err = cluster.Errorf(cluster.CodeBadRequest, "%s is not an absolute path", file)
	default:
		err = r.saveSnapshotTo(ctx, file, reasonManual, time.Now().UTC())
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
