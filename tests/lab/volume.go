package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Volume is a dedicated ext4 disk of a host. It can be filled and stalled without affecting the machine's disk.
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

// mountVolumes creates the volumes and mounts them on the host's disk. Only this lab's hosts see the mounts, which vanish with
// the lab and release their loop devices.
func (h *Host) mountVolumes(volumes []Volume) error {
	for i, v := range volumes {
		rel, ok := strings.CutPrefix(filepath.Clean(v.Path), "/var/lib/pgha/")
		if !ok {
			return fmt.Errorf("volume %s is not below /var/lib/pgha", v.Path)
		}
		point := filepath.Join(h.Dir(), "lib", rel)
		image := filepath.Join(h.Dir(), fmt.Sprintf("volume-%d.ext4", i))
		if err := os.MkdirAll(point, 0o755); err != nil {
			return fmt.Errorf("create mount point: %w", err)
		}
		if err := makeImage(image, v.Bytes); err != nil {
			return err
		}
		err := h.lab.RunInSwitch(func() error { // the child inherits the thread's mount namespace
			return runTool("mount", "-o", "loop,noatime", image, point)
		})
		if err != nil {
			return err
		}
		h.volumes = append(h.volumes, filepath.Clean(v.Path))
	}
	return nil
}

// makeImage creates an empty ext4 image without reserved blocks.
func makeImage(path string, bytes int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("create volume: %w", err)
	}
	if err := errors.Join(f.Truncate(bytes), f.Close()); err != nil {
		return fmt.Errorf("create volume: %w", err)
	}
	if err := runTool("mkfs.ext4", "-q", "-m", "0", path); err != nil {
		return err
	}
	// Some programs require an empty directory.
	return runTool("debugfs", "-w", "-R", "rmdir lost+found", path)
}

func runTool(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("run %s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return nil
}

func (h *Host) hasVolume(path string) bool { return slices.Contains(h.volumes, filepath.Clean(path)) }
