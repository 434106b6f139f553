package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// FileSystemEnv selects the file system of real disks: ext4, which is the default, or xfs.
const FileSystemEnv = "PGHA_FS"

// RootDisk names the real disk that holds a host's /etc/pgha, /var/lib/pgha and /var/log/pgha.
const RootDisk = "/var/lib/pgha"

// rootDiskBytes keeps the tests far from pgha's thresholds for free space. Only written blocks take space on the machine.
const rootDiskBytes = 32 << 30

// disk is a host's root disk or one of its volumes.
type disk struct {
	*image
	path  string // in the host
	point string // in the lab's mount namespace
}

func selectFileSystem(realDisks bool) (fileSystem, error) {
	switch name := os.Getenv(FileSystemEnv); {
	case !realDisks:
		return ext4, nil
	case name == "" || name == ext4.name:
		kind := ext4
		// The machine keeps its power, so a write that has reached the image needs no flush of the machine's disk.
		kind.mountOptions += ",barrier=0"
		return kind, nil
	case name == xfs.name:
		return xfs, nil
	default:
		return fileSystem{}, fmt.Errorf("%s=%s: use ext4 or xfs", FileSystemEnv, name)
	}
}

// Dir returns the directory with the host's etc, lib and log, also while the host is off. With real disks it includes the volumes,
// programs inside a host cannot use it, and no file in it may be open during PowerOff.
func (h *Host) Dir() string {
	if h.lab.realDisks {
		return h.lab.outsidePath(h.Host.Dir())
	}
	return h.Host.Dir()
}

// outsidePath returns the name by which the machine's processes reach a path of the lab's mount namespace.
func (l *Lab) outsidePath(path string) string {
	return filepath.Join(l.SwitchPath(), "../../root", path)
}

// besideDir returns a path next to the host's directory. The underscore prevents a collision with another host.
func (h *Host) besideDir(name string) string { return h.Host.Dir() + "_" + name }

func (h *Host) createDisks(opts HostOptions) error {
	if h.lab.realDisks {
		if opts.TmpfsBytes > 0 {
			return errors.New("a host with real disks cannot have a tmpfs: use Volumes")
		}
		if err := h.createRootDisk(); err != nil {
			return err
		}
	}
	if err := h.mountTmpfs(opts.TmpfsBytes); err != nil {
		return err
	}
	if err := h.mountVolumes(opts.Volumes); err != nil {
		return err
	}
	return h.Sync()
}

// createRootDisk moves the empty directories of a new host to an image.
func (h *Host) createRootDisk() error {
	point := h.Host.Dir()
	dirs, err := os.ReadDir(point)
	if err != nil {
		return err
	}
	if err := h.addDisk(RootDisk, point, rootDiskBytes); err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := os.Remove(filepath.Join(point, dir.Name())); err != nil {
			return err
		}
		if err := os.Mkdir(filepath.Join(h.Dir(), dir.Name()), 0o755); err != nil {
			return err
		}
	}
	return os.Symlink(h.Dir(), h.besideDir("disk"))
}

// addDisk creates and mounts an image. Only this lab sees the mount, which vanishes with it.
func (h *Host) addDisk(path, point string, bytes int64) error {
	created, err := newImage(h.besideDir(fmt.Sprintf("%d.img", len(h.disks))), bytes, h.lab.fileSystem, h.lab.cloudDisks)
	if err != nil {
		return fmt.Errorf("create the disk of %s: %w", path, err)
	}
	h.disks = append(h.disks, disk{created, path, point})
	return h.lab.RunInSwitch(func() error {
		if err := created.mount(point); err != nil {
			return err
		}
		return os.RemoveAll(filepath.Join(point, "lost+found")) // some programs require an empty directory
	})
}

// closeDisks lets the kernel free the loop devices once they are unmounted.
func (h *Host) closeDisks() error {
	var errs []error
	for _, d := range h.disks {
		errs = append(errs, d.close())
	}
	return errors.Join(errs...)
}

// removeDisks undoes createDisks for a host that has not booted, so that its name can be used again.
func (h *Host) removeDisks() error {
	if !h.lab.realDisks || len(h.disks) == 0 {
		return h.closeDisks()
	}
	return errors.Join(h.unmountDisks(), h.closeDisks(), os.RemoveAll(h.besideDir("disk")))
}

// discardUnsyncedWrites mounts the disks of a host without processes again, as they would be after a power cut.
func (h *Host) discardUnsyncedWrites() error {
	h.saveLogs()
	for _, d := range slices.Backward(h.disks) { // the path to a volume leads through the root disk
		if err := d.shutDown(h.lab.outsidePath(d.point)); err != nil {
			return err
		}
	}
	if err := h.unmountDisks(); err != nil {
		return err
	}
	for _, d := range h.disks {
		if err := d.awaitUnmounted(); err != nil {
			return err
		}
		if err := h.lab.RunInSwitch(func() error { return d.mount(d.point) }); err != nil {
			return err
		}
	}
	return nil
}

func (h *Host) unmountDisks() error {
	point := h.Host.Dir()
	return h.lab.RunInSwitch(func() error {
		if err := unix.Unmount(point, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("unmount %s: %w", point, err)
		}
		// Each host that has booted since has a copy of these mounts. Removing the mount point detaches all copies.
		return os.Remove(point)
	})
}

// saveLogs keeps the logs for the report of a failed test, because nothing syncs them. It leaves out what a failed disk cannot read.
func (h *Host) saveLogs() {
	saved := filepath.Join(h.besideDir("before_power_cut"), "log")
	_ = os.RemoveAll(saved)
	_ = os.CopyFS(saved, os.DirFS(filepath.Join(h.Dir(), "log")))
}

// Sync flushes the host's real disk and its volumes. The command sync would also flush those of all other hosts and tests.
func (h *Host) Sync() error {
	for _, d := range h.disks {
		if err := h.onDisk(d.path, "sync", (*image).sync); err != nil {
			return err
		}
	}
	return nil
}

// FailDisk makes RootDisk or a volume return EIO. With real disks, PowerOff repairs it.
func (h *Host) FailDisk(path string) error { return h.onDisk(path, "fail", (*image).shutDown) }

// MakeDiskReadOnly is like FailDisk, but the file system turns read-only after an error. XFS has no such state, and returns EIO.
func (h *Host) MakeDiskReadOnly(path string) error {
	return h.onDisk(path, "raise an error on", (*image).raiseError)
}

func (h *Host) onDisk(path, verb string, act func(*image, string) error) error {
	index := slices.IndexFunc(h.disks, func(d disk) bool { return d.path == filepath.Clean(path) })
	if index < 0 {
		return fmt.Errorf("%s %s of %s: it is neither a real disk nor a volume", verb, path, h.Name())
	}
	d := h.disks[index]
	if err := act(d.image, h.lab.outsidePath(d.point)); err != nil {
		return fmt.Errorf("%s %s of %s: %w", verb, path, h.Name(), err)
	}
	return nil
}
