package inplace

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgtool"
)

// planReplacement plans a recovery and checks that the copy fits next to the live data.
func (r *replacer) planReplacement(ctx context.Context, t target.Target) (selection.Plan, error) {
	plan, err := r.planner.Plan(ctx, t)
	if err != nil {
		return plan, err
	}
	data := filepath.Clean(r.n.Config.Postgres.DataDir)
	dirs, err := engine.PlannedLinkedDirs(ctx, plan, data)
	if err == nil {
		err = decidePathLengths(dirs)
	}
	if err != nil {
		return plan, err
	}
	switch {
	case r.disk.HasDatabase(): // the usual case: its layout shows below what each disk needs
	case slices.ContainsFunc(dirs, datadirs.Linked.IsTablespace):
		return plan, nil // each disk's share of the backup is unknown
	case datadirs.IsEmptyData(data): // the only copy may use the room that a second one must leave
		return plan, r.disk.AdmitScratch(plan.First().Size, diskuse.Low)
	}
	space, err := spaceByDisk(data, plan.First().Size)
	if err != nil {
		return plan, err
	}
	space[filepath.Dir(data)].Free += r.disk.CheckCopyBytes()
	return plan, decideSpaceByDisk(space)
}

// diskSpace holds the needed and free bytes of a disk.
type diskSpace struct {
	diskuse.Space
	need int64
}

// spaceByDisk estimates the space that a second copy needs on each disk, from the current tablespace layout.
func spaceByDisk(data string, size int64) (map[string]*diskSpace, error) {
	parent := filepath.Dir(data)
	space, disks := map[string]*diskSpace{}, map[uint64]*diskSpace{}
	diskOf := func(dir string) (*diskSpace, error) {
		var st unix.Stat_t
		if err := unix.Stat(dir, &st); err != nil {
			return nil, fmt.Errorf("check free space in %s: %w", dir, err)
		}
		if disks[st.Dev] == nil {
			free, total, err := host.DiskFree(dir)
			if err != nil {
				return nil, err
			}
			disks[st.Dev] = &diskSpace{Space: diskuse.Space{Free: free, Total: total}}
			space[dir] = disks[st.Dev]
		}
		return disks[st.Dev], nil
	}
	dataDisk, err := diskOf(parent)
	if err != nil {
		return nil, err
	}
	dataDisk.need = size
	dirs, err := datadirs.ListLinked(data)
	if err != nil {
		return nil, err
	}
	for _, p := range dirs {
		if p.Link == datadirs.WALDir || datadirs.IsMissing(p.Path) {
			continue
		}
		disk, err := diskOf(p.Path)
		if err != nil {
			return nil, err
		}
		size, err := pgtool.DirSize(p.Path, datadirs.SubdirPrefix, datadirs.HiddenPrefix)
		if err != nil {
			return nil, err
		}
		dataDisk.need -= size
		disk.need += size
	}
	return space, nil
}

// decideSpaceByDisk refuses a second copy if any disk lacks the space.
func decideSpaceByDisk(space map[string]*diskSpace) error {
	for dir, r := range space {
		if err := node.AdmitCopy(r.Space, uint64(max(r.need, 0)), diskuse.Roomy); err != nil {
			return cluster.Errorf(cluster.CodeConflict, "%s (%s); or repeat with --discard, which overwrites the current data", err, dir)
		}
	}
	return nil
}

// decidePathLengths refuses a restore whose tablespace paths would be too long to copy to a replica.
func decidePathLengths(dirs []datadirs.Linked) error {
	for _, p := range dirs {
		if p.IsTablespace() && len(p.FinalPath(idFormat)) > datadirs.MaxLinkTargetLen {
			return cluster.Errorf(cluster.CodeConflict, "the tablespace path %s is too long to restore into a subdirectory: "+
				"repeat with --discard, which overwrites the current data",
				p.BaseDir())
		}
	}
	return nil
}
