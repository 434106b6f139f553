package worker

import (
	"path/filepath"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// Disk is this node's data disk: the live data directory, and the workspaces for copies next to it.
type Disk struct {
	n        *node.Node
	postgres ops.LocalPostgres
	jobs     *Jobs
}

// NewDisk returns a node's Disk.
func NewDisk(n *node.Node, postgres ops.LocalPostgres, jobs *Jobs) *Disk {
	return &Disk{n: n, postgres: postgres, jobs: jobs}
}

// BesideName and CheckName name the workspaces of the side instance and of the restore check.
const (
	BesideName = "beside"
	CheckName  = "check"
)

// Workspace returns the directories for a copy next to the live data directory.
func (d *Disk) Workspace(name string) engine.Workspace {
	user := d.postgres.DatabaseUser()
	return engine.Workspace{
		// Recloning a node moves its data aside in the same parent directory.
		Dir:    filepath.Clean(d.n.Config.Postgres.DataDir) + "." + name,
		RunDir: filepath.Join(d.n.Paths.Run, name), BinDir: d.n.Config.Postgres.BinDir,
		UID: int(user.UID), GID: int(user.GID), Command: d.postgres.DatabaseCommand, Settings: d.n.World().Settings.Postgres,
	}
}

// AdmitScratch refuses a scratch copy for which the live database's disk has no room, or is not mounted.
func (d *Disk) AdmitScratch(size int64, limit diskuse.Level) error {
	if err := d.postgres.CheckMounted(); err != nil {
		return err
	}
	space := diskuse.Measure(d.Workspace(CheckName).Dir)
	space.Free += d.CheckCopyBytes()
	if err := node.AdmitCopy(space, uint64(size), limit); err != nil {
		return cluster.Errorf(cluster.CodeConflict, "the data disk of %s lacks room: %s; see pgha help full-disk", d.n.Config.Name, err)
	}
	return nil
}

// FreeSpace returns the bytes that a restore can use on the live database's disk.
func (d *Disk) FreeSpace() (int64, error) {
	free, _, err := host.DiskFree(filepath.Dir(d.n.Config.Postgres.DataDir))
	return int64(free + d.CheckCopyBytes()), err
}

// CheckCopyBytes returns the space on the data disk that a running restore check would give to another job.
func (d *Disk) CheckCopyBytes() uint64 {
	if !d.jobs.isChecking() {
		return 0
	}
	size, _ := pgtool.DirSize(d.Workspace(CheckName).Dir) // 0 after an error
	return uint64(size)
}

// HasDatabase reports whether this node's data directory holds a complete database. When in doubt it returns true.
func (d *Disk) HasDatabase() bool {
	info, err := patroni.InspectDataDir(d.n.Config.Postgres.DataDir)
	isComplete := info.State == patroni.DataDirValid && info.Lacks == ""
	return err != nil || isComplete
}

// MakeDataDir gives a node without data an empty data directory. On a new disk, PostgreSQL's user cannot create one.
func (d *Disk) MakeDataDir() error {
	w, dir := d.Workspace(BesideName), d.n.Config.Postgres.DataDir
	if err := w.MakeParents(); err != nil {
		return err
	}
	_ = fsx.Remove(filepath.Join(dir, "lost+found")) // empty, if it exists; pg_basebackup would refuse the directory
	return fsx.MakeDir(dir, 0o700, w.UID, w.GID)
}
