package programs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// dataDirTimeout bounds the delay of a report by a disk that hangs.
const dataDirTimeout = 300 * time.Millisecond

type dataDirObservation struct {
	dir           string
	info          patroni.DataDirInfo
	unmounted     string // a mount point
	unreadable    bool
	upgraded      bool // pg_upgrade has renamed pg_control, and the data is in the new version's directory
	hasPrimary    bool
	patroniGaveUp bool
}

// decideDataDir classifies a data directory. Missing or broken data justifies a restore, so a doubt leaves the state unknown.
func decideDataDir(o dataDirObservation) api.DataDir {
	switch {
	case o.unmounted != "":
		return api.DataDir{State: api.DataDirUnmounted, Path: o.unmounted}
	case o.info.State == patroni.DataDirValid && o.info.Lacks == "":
		return api.DataDir{State: api.DataDirPresent, Path: o.dir}
	case o.unreadable, o.upgraded, o.info.Unfinished == patroni.OperationRewind && o.hasPrimary:
		return api.DataDir{Path: o.dir}
	case o.info.Lacks != "":
		return api.DataDir{State: api.DataDirBroken, Path: o.dir, Lacks: o.info.Lacks, Blocked: true}
	}
	hasRemains := o.info.State != patroni.DataDirEmpty && o.info.Unfinished == ""
	return api.DataDir{State: api.DataDirMissing, Path: o.dir, Blocked: hasRemains || o.patroniGaveUp}
}

// DataDir describes the data directory now. It needs neither etcd nor PostgreSQL.
func (m *Manager) DataDir(ctx context.Context) api.DataDir {
	ctx, cancel := context.WithTimeout(ctx, dataDirTimeout)
	defer cancel()
	select {
	case result := <-m.inspections.DoChan("", func() (any, error) { return m.inspectDataDir(), nil }):
		found, _ := result.Val.(api.DataDir)
		return found
	case <-ctx.Done():
		return api.DataDir{}
	}
}

func (m *Manager) inspectDataDir() api.DataDir {
	dir := m.n.Config.Postgres.DataDir
	info, err := patroni.InspectDataDir(dir)
	o := dataDirObservation{
		dir: dir, info: info, unmounted: m.unmountedDisk(),
		hasPrimary: m.n.World().ViewFresh && m.n.World().View.Leader != "", patroniGaveUp: m.Patroni.Status().State == supervisor.Failed,
	}
	if info.State != patroni.DataDirValid {
		control := filepath.Join(dir, "global", "pg_control")
		o.unreadable = err != nil || isUnreadable(control) || isUnreadable(filepath.Join(dir, "PG_VERSION"))
		_, err = os.Lstat(control + ".old")
		o.upgraded = err == nil
	}
	found := decideDataDir(o)
	found.Kept = findKeptData(dir)
	return found
}

// findKeptData returns the newest former data directory that is marked as kept, or "".
func findKeptData(dir string) (newest string) {
	for _, old := range patroni.ListOldData(dir) {
		if old.IsMarkedKept() {
			newest = string(old)
		}
	}
	return newest
}

func isUnreadable(path string) bool {
	_, err := fsx.ReadFile(path)
	return err != nil && !errors.Is(err, fs.ErrNotExist)
}
