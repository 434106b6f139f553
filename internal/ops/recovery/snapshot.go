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
	// snapshotsKept is how many snapshots of a kind stay on disk, the newest.
	snapshotsKept = 7
	snapshotAge   = 24 * time.Hour // after which the next daily one is due
	snapshotLook  = time.Minute

	reasonDaily  = "daily"
	reasonManual = "manual"
	reasonBefore = "before" // followed by a dash and the operation
	// reasonGivenUp is that of a state which gave way to a snapshot.
	reasonGivenUp = reasonBefore + "-snapshot-restore"
)

// saveSnapshot saves the cluster's state, as this node has it, among the node's
// snapshots, and returns the file's path. Those that are too many are removed.
func (n *Recovery) saveSnapshot(ctx context.Context, reason string) (string, error) {
	path, err := n.addSnapshot(ctx, reason)
	if err != nil {
		return "", err
	}
	return path, n.pruneSnapshots()
}

// addSnapshot is [Recovery.saveSnapshot] where one of the others is still needed.
func (n *Recovery) addSnapshot(ctx context.Context, reason string) (string, error) {
	dir := n.Paths.Snapshots()
	if err := fsx.MakeDir(dir, 0o700, -1, -1); err != nil {
		return "", err
	}
	at := time.Now().UTC()
	for try := 0; ; try++ {
		name := at.Format("20060102T150405") + "-" + reason
		if try > 0 {
			name += fmt.Sprintf("-%d", try)
		}
		path := filepath.Join(dir, name+api.SnapshotSuffix)
		err := n.saveSnapshotTo(ctx, path, reason, at)
		if errors.Is(err, fs.ErrExist) && try < 100 {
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
		Generation: max(n.host.Standing.Generation().Number, 1), Reason: reason, Version: api.Version,
	})
}

// prunable are the snapshots beyond what is kept of each kind. What an operator
// has saved is never taken away, and neither is what cannot be read.
func prunable(all []api.SnapshotInfo) []string {
	var out []string
	kept := map[string]int{}
	for _, s := range all { // the newest first
		kind, _, _ := strings.Cut(s.Reason, "-")
		if s.Damaged != "" || kind == reasonManual {
			continue
		}
		if kept[kind]++; kept[kind] > snapshotsKept {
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

// dailyDue says whether the next daily snapshot is due.
func dailyDue(all []api.SnapshotInfo, now time.Time) bool {
	for _, s := range all {
		if s.Reason == reasonDaily && s.Damaged == "" && now.Sub(s.At) < snapshotAge && !s.At.After(now) {
			return false
		}
	}
	return true
}

// KeepSnapshots saves the state once a day.
func (n *Recovery) KeepSnapshots(ctx context.Context) error {
	t := time.NewTicker(snapshotLook)
	defer t.Stop()
	var last time.Time // when the list was last found to need no other
	for {
		if time.Since(last) >= snapshotAge/24 {
			done, err := n.dailySnapshot(ctx)
			n.ProblemContext(ctx, api.CodeDailySnapshot, err)
			if done {
				last = time.Now()
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.woken(t.C):
		}
	}
}

// woken is c, or a shorter wait while nothing could be saved yet.
func (n *Recovery) woken(c <-chan time.Time) <-chan time.Time {
	if n.host.Standing.Generation().Number == 0 {
		return time.After(time.Second)
	}
	return c
}

// dailySnapshot saves one if it is due, and says whether there is one now.
func (n *Recovery) dailySnapshot(ctx context.Context) (bool, error) {
	srv := n.host.Etcd()
	if srv == nil || n.host.Standing.Generation().Number == 0 { // not before the cluster has been seen whole
		return false, nil
	}
	st, err := srv.Status(ctx)
	if err != nil || !st.HasLeader {
		return false, nil // what a node has without the others may be old
	}
	all, err := api.ListSnapshots(n.Paths)
	if err != nil {
		return false, err
	}
	if !dailyDue(all, time.Now()) {
		return true, nil
	}
	file, err := n.saveSnapshot(ctx, reasonDaily)
	if err != nil {
		return false, err
	}
	n.Log.Info("saved the cluster's state", "file", file)
	return true, nil
}

// SaveBefore saves the state before something dangerous is done.
func (n *Recovery) SaveBefore(ctx context.Context, o *ops.Run) error {
	file, err := n.saveSnapshot(ctx, reasonBefore+"-"+o.Kind())
	if err != nil {
		return fmt.Errorf("save the cluster's state first: %w", err)
	}
	o.Report("the cluster's state is saved in %s", file)
	return nil
}

// openSnapshot verifies a snapshot and reads the keyspace that it holds, which for that is
// unpacked below dir.
func openSnapshot(dir, file string) (api.SnapshotInfo, map[string][]byte, error) {
	var info api.SnapshotInfo
	dir, err := os.MkdirTemp(dir, ".snapshot-")
	if err != nil {
		return info, nil, fmt.Errorf("make room for the snapshot: %w", err)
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
	// What it says of itself must be what it holds.
	if _, ok := keys[cluster.Root+info.ClusterID+"/identity"]; !ok {
		return info, nil, fmt.Errorf("%w: %s: it says that it is of cluster %s and does not hold that", snapfile.ErrCorrupt, file, info.ClusterID)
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
		err = cluster.Errorf(cluster.CodeConflict, "%s is there already: choose another name", file)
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
