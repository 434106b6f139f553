package programs

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// setAsideTimeout bounds the stop of a replica and the renaming of its data.
const setAsideTimeout = 3 * time.Minute

// discardRisk ends every message that suggests --discard for a replica.
const discardRisk = ". After an asynchronous or forced failover, save the data elsewhere before --discard: " +
	"it may have the only copy of acknowledged commits"

// setAsideObservation is what decideSetAside looks at.
type setAsideObservation struct {
	self, primary, leader string // primary by who asks, leader by Patroni's key as this node sees it
	owner                 bool   // this node owns the gate
	dir                   string
	info                  patroni.DataDirInfo
	need, free            uint64
	parentReadOnly        bool // for this daemon
	mountPoint            bool // dir is one, as this daemon sees it
	discard               bool // it is to be deleted where it is
}

// decideSetAside says why this node's data may not be moved aside, or deleted, or nil.
func decideSetAside(o setAsideObservation) error {
	// Not all of the copy: its WAL goes on growing meanwhile.
	need := o.need + o.need/10
	switch {
	case o.owner || o.leader == o.self:
		return cluster.Errorf(cluster.CodeConflict, "%s is the primary: its data stays where it is", o.self)
	case o.leader == "" || o.leader != o.primary:
		return cluster.Errorf(cluster.CodeConflict, "%s sees no primary %s to copy from: see pgha status", o.self, o.primary)
	case o.info.State == patroni.DataDirEmpty, o.discard:
		return nil
	case o.info.Tablespaces:
		return cluster.Errorf(cluster.CodeConflict,
			"the data of %s has tablespaces outside of %s, which cannot be moved aside: repeat with --discard, which "+
				"deletes them too"+discardRisk,
			o.self, o.dir)
	case o.parentReadOnly:
		return cluster.Errorf(cluster.CodeConflict,
			"%s cannot move its data aside, as %s is read-only for it: repeat with --discard, which empties %s where "+
				"it is, or let pgha write there on %s (systemctl edit pgha: ReadWritePaths=%s under [Service], then "+
				"systemctl stop pgha; systemctl start pgha)"+discardRisk,
			o.self, filepath.Dir(o.dir), o.dir, o.self, filepath.Dir(o.dir))
	case o.mountPoint:
		return cluster.Errorf(cluster.CodeConflict,
			"%s cannot move its data aside, as %s is where a file system is mounted: repeat with --discard, which "+
				"empties it"+discardRisk,
			o.self, o.dir)
	case o.free < need:
		return cluster.Errorf(cluster.CodeConflict,
			"%s has no room for a second copy: it needs %s and has %s in %s: free some, or repeat with --discard, "+
				"which deletes the old data first"+discardRisk,
			o.self, config.FormatBytes(need), config.FormatBytes(o.free), filepath.Dir(o.dir))
	}
	return nil
}

// isMountPoint reports whether a directory is one in this process's view: what a
// unit may write to below what is read-only is mounted there too, from the same
// device.
func isMountPoint(dir string) (bool, error) {
	var own, above unix.Statx_t
	err := errors.Join(unix.Statx(unix.AT_FDCWD, dir, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_MNT_ID, &own),
		unix.Statx(unix.AT_FDCWD, filepath.Dir(dir), 0, unix.STATX_MNT_ID, &above))
	if err != nil {
		return false, fmt.Errorf("look for a mount at %s: %w", dir, err)
	}
	if own.Mask&above.Mask&unix.STATX_MNT_ID != 0 { // Linux 5.8
		return own.Mnt_id != above.Mnt_id, nil
	}
	return own.Dev_major != above.Dev_major || own.Dev_minor != above.Dev_minor, nil
}

// SetAside stops this node's PostgreSQL, moves its data aside and lets
// Patroni start, which copies so many bytes of the primary's, as whoever asks knows it.
// It returns where the old data is, "" if there was none. If it fails, or the daemon ends,
// Patroni starts with what is there.
func (ps *Programs) SetAside(ctx context.Context, bytes uint64, primary string) (path string, err error) {
	return ps.giveWay(ctx, bytes, primary, false)
}

// Discard is [Programs.SetAside] for data that is deleted. Patroni does the same by itself, where
// it runs.
func (ps *Programs) Discard(ctx context.Context, primary string) error {
	_, err := ps.giveWay(ctx, 0, primary, true)
	return err
}

// giveWay makes room for a copy of the primary's data.
func (ps *Programs) giveWay(ctx context.Context, bytes uint64, primary string, discard bool) (path string, err error) {
	dir := filepath.Clean(ps.n.Config.Postgres.DataDir)
	info, err := patroni.InspectDataDir(dir)
	if err != nil {
		return "", err
	}
	free, _, err := host.DiskFree(filepath.Dir(dir))
	if err != nil {
		return "", err
	}
	o := setAsideObservation{
		self: ps.n.Config.Name, primary: primary, leader: ps.n.World().View.Leader, owner: ps.host.Gate().Self,
		dir: dir, info: info, need: bytes, free: free, parentReadOnly: unix.Access(filepath.Dir(dir), unix.W_OK) != nil, discard: discard,
	}
	if info.State != patroni.DataDirEmpty { // else it may not be there
		if o.mountPoint, err = isMountPoint(dir); err != nil {
			return "", err
		}
	}
	if err := decideSetAside(o); err != nil {
		return "", err
	}
	if info.State == patroni.DataDirEmpty {
		// Somebody has moved data away with which Patroni could not start, and the reconciler
		// starts none that has failed.
		if ps.Patroni.Status().State == supervisor.Failed {
			if err := ps.Patroni.Stop(ctx); err != nil {
				return "", err
			}
		}
		ps.n.Wake()
		return "", nil
	}
	if !ps.aside.TryLock() {
		return "", cluster.Errorf(cluster.CodeConflict, "the data of %s gives way to a new copy already", ps.n.Config.Name)
	}
	defer ps.n.Wake()
	defer ps.aside.Unlock()
	defer ps.host.Holds.Patroni(true, func() string { return "waiting for the old data to give way" })()
	// Whoever asked may go away: this ends in one state or the other.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), setAsideTimeout)
	defer cancel()
	if err := ps.Patroni.Stop(ctx); err != nil {
		return "", fmt.Errorf("stop PostgreSQL: %w", err)
	}
	if err := ps.StopPostgres(ctx); err != nil {
		return "", err
	}
	if now, err := patroni.InspectDataDir(dir); err != nil || now.Running {
		return "", errors.Join(err, fmt.Errorf("PostgreSQL still runs in %s", dir))
	}
	// It may have become the primary while it was being stopped, and have what
	// nobody else has.
	switch l, err := ps.n.Leadership(ctx); {
	case err != nil:
		return "", err
	case l.Record.Owner != primary || l.View.Leader != primary:
		return "", cluster.Errorf(cluster.CodeConflict, "the leadership has moved meanwhile (the gate's owner is %s): its data stays, and PostgreSQL starts again", l.Record.Owner)
	}
	if discard {
		ps.n.Log.Warn("deleting this node's data, for a new copy", "in", dir)
		return "", patroni.EmptyDataDir(dir)
	}
	path, err = patroni.SetAside(dir)
	if err != nil {
		return "", err
	}
	ps.n.Log.Warn("this node's data was moved aside, for a new copy", "to", path)
	// Its parent may be a directory in which PostgreSQL's user cannot make it.
	if err := fsx.NewDir(dir, 0o700, info.UID, info.GID); err != nil {
		return "", fmt.Errorf("make the directory of the new copy: %w; the old data is in %s", err, path)
	}
	return path, nil
}

// StopDatabase stops Patroni and PostgreSQL.
func (ps *Programs) StopDatabase(ctx context.Context) error {
	if err := ps.Patroni.Stop(ctx); err != nil {
		return fmt.Errorf("stop Patroni: %w", err)
	}
	return ps.StopPostgres(ctx)
}

// DatabaseRuns says whether Patroni or PostgreSQL runs on this node.
func (ps *Programs) DatabaseRuns() bool {
	if ps.Patroni.Status().PID != 0 {
		return true
	}
	info, err := patroni.InspectDataDir(ps.n.Config.Postgres.DataDir)
	return err != nil || info.Running
}

// Movable says why this node's data cannot be moved aside for another state of it, or nil.
func (ps *Programs) Movable() error {
	dir := filepath.Clean(ps.n.Config.Postgres.DataDir)
	info, err := patroni.InspectDataDir(dir)
	if err != nil || info.State == patroni.DataDirEmpty {
		return err
	}
	mounted, err := isMountPoint(dir)
	if err != nil {
		return err
	}
	return decideMovable(ps.n.Config.Name, dir, unix.Access(filepath.Dir(dir), unix.W_OK) != nil, mounted)
}

// decideMovable is [Programs.Movable] for what was found.
func decideMovable(self, dir string, parentReadOnly, mountPoint bool) error {
	var why string
	switch {
	case parentReadOnly:
		why = fmt.Sprintf("%s is read-only for pgha there: let it write there (systemctl edit pgha: ReadWritePaths=%s under [Service], then systemctl stop pgha; systemctl start pgha)", filepath.Dir(dir), filepath.Dir(dir))
	case mountPoint:
		why = dir + " is where a file system is mounted"
	default:
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "the data of %s cannot be moved aside: %s; or repeat with --discard, which overwrites it; single tables can be had back with --beside", self, why)
}
