package doctor

import (
	"context"
	"slices"
	"strings"

	"pgha/internal/base/host"
)

// srcDevices is separate from srcDisks because a tablespace on a network mount can hang.
const srcDevices = "block devices"

var temporaryDiskCheck = Check{
	ID: "temporary-disk", Group: "host", Subject: "data on Azure's temporary disk", needs: []string{srcDevices},
	Impact: "Azure erases the temporary disk when a VM is deallocated, resized or moved. If all data nodes stop, all copies are lost.",
	Remedy: "Do not deallocate the VMs. Attach a managed disk and move the directory to it, one node at a time: see pgha help azure. " +
		"For a backup repository, choose another one with pgha backup on STORE.",
	node: func(_ *Observation, f *Facts) verdict {
		var vs []verdict
		for _, dir := range append(slices.Clone(f.TemporaryDirs), f.Store.TemporaryDir) {
			if dir != "" {
				vs = append(vs, critical(host.TemporaryDiskError(dir).Error(), "pgha doctor explain temporary-disk"))
			}
		}
		return combine(vs...)
	},
}

// readTemporaryDirs lists the node's directories on a temporary disk, without their subdirectories.
func readTemporaryDirs(_ context.Context, s *localNode) (applyFunc, error) {
	var found []string
	for _, dir := range s.paths.DataPaths(s.state.Role, s.cfg.Postgres.DataDir) {
		if !slices.ContainsFunc(found, func(p string) bool { return strings.HasPrefix(dir, p+"/") }) && host.OnTemporaryDisk(dir) {
			found = append(found, dir)
		}
	}
	return func(f *Facts) { f.TemporaryDirs = found }, nil
}
