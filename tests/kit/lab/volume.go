package lab

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Volume is a dedicated disk of a host. It can be filled and stalled without affecting the machine's disk.
type Volume struct {
	// Path is the mount point in the host, below /var/lib/pgha.
	Path string
	// Bytes is the size of the sparse image.
	Bytes int64
}

// mountTmpfs makes /var/lib/pgha a tmpfs, unless bytes is 0.
func (h *Host) mountTmpfs(bytes int64) error {
	if bytes <= 0 {
		return nil
	}
	err := h.lab.RunInSwitch(func() error {
		return unix.Mount("pgha-lab", filepath.Join(h.Dir(), "lib"), "tmpfs", 0, fmt.Sprintf("mode=0755,size=%d", bytes))
	})
	if err != nil {
		return fmt.Errorf("mount tmpfs of %d bytes: %w", bytes, err)
	}
	return nil
}

// mountVolumes creates the volumes and mounts them on the host's disk.
func (h *Host) mountVolumes(volumes []Volume) error {
	for _, v := range volumes {
		rel, ok := strings.CutPrefix(filepath.Clean(v.Path), "/var/lib/pgha/")
		if !ok {
			return fmt.Errorf("volume %s is not below /var/lib/pgha", v.Path)
		}
		if err := h.addDisk(filepath.Clean(v.Path), filepath.Join(h.Host.Dir(), "lib", rel), v.Bytes); err != nil {
			return err
		}
	}
	return nil
}

func (h *Host) hasVolume(path string) bool {
	return slices.ContainsFunc(h.disks, func(d disk) bool { return d.path == filepath.Clean(path) })
}
