package inplace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/schedule"
	"pgha/internal/model/clocks"
	"pgha/internal/node"
	"pgha/internal/node/datasafety"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// An in-place restore moves the former data aside. That data is retained for an undo and later deleted automatically.

const (
	formerDataTTL = 7 * 24 * time.Hour
	// expiryInterval is the time between two looks at the age of the former data and at the free space.
	expiryInterval = 10 * time.Second
	// minFreeBytes and maxUsedPercent cause early deletion of former data when a disk passes both. Backups on the same disk are
	// deleted only later.
	minFreeBytes   = 12 << 30
	maxUsedPercent = diskuse.WarnPercent
	// deletingSuffix marks a directory during deletion, so that its remains are not mistaken for a database.
	deletingSuffix = ".gone"
)

// formerData is a data directory that a restore moved aside.
type formerData struct {
	name string
	at   time.Time // time of the last restore that moved data there
}

// formerDataOn lists a node's remaining former data, oldest first. An undo reuses the directory name for other data.
func (state restoreState) formerDataOn(node string) []formerData {
	var out []formerData
	for _, fork := range state.Forks {
		out = slices.DeleteFunc(out, func(f formerData) bool { return f.name == fork.Aside })
		if fork.Node == node && fork.Aside != "" && !fork.Deleted {
			out = append(out, formerData{fork.Aside, fork.At})
		}
	}
	return out
}

// decideFormerExpiry returns the directory to delete and the reason, or "". It keeps everything during a restore, which may need
// the data, and while the live data is not intact: that data is lost, or is being recloned into tablespaces whose ownership
// cannot be determined yet.
func decideFormerExpiry(current *operation, all []formerData, liveIntact bool, free, total uint64, at time.Time) (name, reason string) {
	used := total - min(free, total)
	isDiskLow := total > 0 && free < minFreeBytes && used >= total/100*maxUsedPercent // a total of 0 is unknown
	switch {
	case current != nil || len(all) == 0 || !liveIntact:
		return "", ""
	case at.Sub(all[0].at) >= formerDataTTL:
		return all[0].name, fmt.Sprintf("it was kept for %d days", formerDataTTL/(24*time.Hour))
	case isDiskLow:
		return all[0].name, "the disk is low on space"
	}
	return "", ""
}

// formerDataWatch measures with the monotonic clock how long this daemon has known the oldest former data.
type formerDataWatch struct {
	data  formerData
	since time.Time
}

func (w *formerDataWatch) age(f formerData, clock clocks.Verdict, now time.Time) time.Duration {
	if w.data.name != f.name || !w.data.at.Equal(f.at) {
		w.data, w.since = f, now
	}
	return decideFormerAge(now.Sub(f.at), w.since.Sub(f.at), now.Sub(w.since), clock)
}

// decideFormerAge returns the age of former data. By the wall clock, that age is byDate now, and was atFirst when the watch began.
// watched is the monotonic time since then. A step of an unconfirmed clock must not age the data, and a date in the future must
// not keep it forever.
func decideFormerAge(byDate, atFirst, watched time.Duration, clock clocks.Verdict) time.Duration {
	switch {
	case clock.State == clocks.Confirmed:
		return max(byDate, watched)
	case clock.Suspect(), watched < time.Hour: // a host may start with a wrong date
		return watched
	}
	return max(min(byDate, atFirst+watched), watched)
}

// undoStatus describes the available undo, or returns nil if none is possible without the repository.
func (state restoreState) undoStatus() *api.Undo {
	if state.Current != nil || state.Last == nil || state.Last.Undo {
		return nil
	}
	for _, f := range state.formerDataOn(state.Last.Node) {
		if f.name == state.Last.Aside {
			return &api.Undo{To: state.Last.To, At: f.at, Node: state.Last.Node, Until: f.at.Add(formerDataTTL)}
		}
	}
	return nil
}

// formerDataCleaner deletes the data that restores have moved aside on this node.
type formerDataCleaner struct {
	n     *node.Node
	state *Store
	jobs  *worker.Jobs
}

// formerDataJob deletes this node's former data when it expires.
func (f *formerDataCleaner) formerDataJob() schedule.Job {
	var watch formerDataWatch
	return schedule.Job{
		Name: "remove what restores have moved aside", Long: true, Every: expiryInterval, WaitFirst: true,
		While: func() bool {
			state := f.state.Cached()
			return state != nil && len(state.formerDataOn(f.n.Config.Name)) > 0
		},
		Run: func(ctx context.Context) error {
			f.n.ProblemContext(ctx, api.CodeFormerData, f.expireFormerData(ctx, &watch))
			return nil
		},
		Stop: func() { f.n.Problem(api.CodeFormerData, nil) },
	}
}

// expireFormerData deletes the oldest former data if [decideFormerExpiry] says so, first by the cached state and then by etcd's.
func (f *formerDataCleaner) expireFormerData(ctx context.Context, watch *formerDataWatch) error {
	space := f.measureSpace()
	due := func(state restoreState) (name, reason string) {
		live, err := patroni.InspectDataDir(f.n.Config.Postgres.DataDir)
		all := state.formerDataOn(f.n.Config.Name)
		if len(all) == 0 {
			return "", ""
		}
		age := watch.age(all[0], f.n.Clock(), time.Now())
		isIntact := err == nil && live.State == patroni.DataDirValid && live.Lacks == ""
		return decideFormerExpiry(state.Current, all, isIntact, space.Free, space.Total, all[0].at.Add(age))
	}
	if name, _ := due(*f.state.Cached()); name == "" {
		return nil
	}
	ctx, release, err := f.jobs.BeginIdle(ctx, "the deletion of the data from before a restore")
	if err != nil {
		return nil // retried later
	}
	defer release()
	state, rev, err := f.state.Fetch(ctx)
	if err != nil {
		return nil // without a quorum, a running restore cannot be ruled out
	}
	name, reason := due(state)
	if name == "" {
		return nil
	}
	return f.remove(ctx, name, reason, state, rev)
}

// measureSpace measures the disk of the former data. Temporary files of queries and restored copies count as free space, so that
// they do not cause the loss of the undo.
func (f *formerDataCleaner) measureSpace() diskuse.Space {
	scratch := f.n.ScratchOn(f.parentDir())
	space := diskuse.MeasureLasting(f.parentDir(), f.n.Config.Postgres.DataDir)
	for _, claim := range scratch {
		if isRestoredCopy := claim.Reads; isRestoredCopy {
			space.Free += uint64(claim.Bytes)
		}
	}
	return space
}

// parentDir holds the live data directory and all former ones.
func (f *formerDataCleaner) parentDir() string {
	return filepath.Dir(filepath.Clean(f.n.Config.Postgres.DataDir))
}

// remove deletes the former data of a name, and records that in state, which has the etcd revision rev.
// It keeps the data while the primary's data is damaged.
func (f *formerDataCleaner) remove(ctx context.Context, name, reason string, state restoreState, rev int64) error {
	dir := filepath.Join(f.parentDir(), filepath.Base(name))
	primary := cmp.Or(f.n.World().View.Leader, f.n.Config.Name)
	facts := datasafety.Facts{Occasion: datasafety.Cleanup, Node: dir, Primary: primary, PrimaryData: f.n.World().Data[primary]}
	if err := datasafety.Decide(facts).Refusal(); err != nil {
		return err
	}
	if pids, err := pgtool.Processes(dir); err != nil || len(pids) > 0 {
		return err // nil if the directory is in use; a later run tries again
	}
	existed, err := deleteDataDir(dir, f.n.Config.Postgres.DataDir)
	if err != nil {
		return err
	}
	for i := range state.Forks {
		state.Forks[i].Deleted = state.Forks[i].Deleted || state.Forks[i].Aside == name
	}
	if existed {
		f.n.Event(api.EventRecovery, f.n.Config.Name, api.ActorPgha, "the data from before a restore was deleted, because %s: %s",
			reason, dir)
	}
	return f.state.save(ctx, state, rev)
}

// deleteDataDir deletes a data directory and its linked directories, except any that live uses. It is idempotent.
func deleteDataDir(dir, live string) (existed bool, err error) {
	deleting := dir + deletingSuffix
	if _, err := os.Lstat(deleting); errors.Is(err, fs.ErrNotExist) {
		err := fsx.Rename(dir, deleting)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		if err := errors.Join(err, fsx.SyncDir(filepath.Dir(dir))); err != nil {
			return false, fmt.Errorf("remove data that was moved aside: %w", err)
		}
	}
	if err := errors.Join(datadirs.DeleteLinked(deleting, filepath.Clean(live)), fsx.RemoveAll(deleting)); err != nil {
		return true, fmt.Errorf("remove data that was moved aside: %w", err)
	}
	return true, nil
}
