package netlab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// registry tracks the labs on a machine so that only the last lab removes the mount points: removing a directory would unmount
// the disks of other labs' hosts. A lab is alive while it holds the lock on its file, which the kernel releases when the owner
// exits.
type registry struct {
	dir    string
	points []string // in the order of creation, parents first
}

var machineRegistry = registry{dir: "/run/pgha-lab", points: mountPoints()}

type claim struct {
	reg  registry
	file *os.File
}

func (r registry) claim() (_ *claim, err error) {
	lock, err := r.lock()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := r.sweep(); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(r.dir, "lab-*")
	if err != nil {
		return nil, fmt.Errorf("register lab: %w", err)
	}
	c := &claim{reg: r, file: f}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), err), f.Close())
	}
	if err := r.createMountPoints(); err != nil {
		return nil, errors.Join(err, f.Close(), r.sweep())
	}
	return c, nil
}

func (c *claim) release() (err error) {
	lock, err := c.reg.lock()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := c.file.Close(); err != nil {
		return fmt.Errorf("unregister lab: %w", err)
	}
	if err := c.reg.sweep(); err != nil {
		return err
	}
	// Not empty while another lab lives.
	if err := os.Remove(c.reg.dir); err != nil && !errors.Is(err, unix.ENOTEMPTY) {
		return fmt.Errorf("remove registry: %w", err)
	}
	return nil
}

// lock takes the registry's lock: the directory itself. It is released by
// closing the file.
func (r registry) lock() (*os.File, error) {
	for {
		if err := os.MkdirAll(r.dir, 0o755); err != nil {
			return nil, fmt.Errorf("create registry: %w", err)
		}
		f, err := os.Open(r.dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the last lab has just removed it
		}
		if err != nil {
			return nil, fmt.Errorf("open registry: %w", err)
		}
		if err := flock(f); err != nil {
			return nil, errors.Join(fmt.Errorf("lock registry: %w", err), f.Close())
		}
		locked, err := f.Stat()
		if err != nil {
			return nil, errors.Join(fmt.Errorf("stat registry: %w", err), f.Close())
		}
		if current, err := os.Stat(r.dir); err == nil && os.SameFile(locked, current) {
			return f, nil
		}
		if err := f.Close(); err != nil {
			return nil, fmt.Errorf("close registry: %w", err)
		}
	}
}

func flock(f *os.File) error {
	for {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// sweep unregisters dead labs and, if no lab is alive, removes the mount points that labs created. The registry must be locked.
func (r registry) sweep() error {
	files, err := filepath.Glob(filepath.Join(r.dir, "lab-*"))
	if err != nil {
		return fmt.Errorf("list labs: %w", err)
	}
	live := false
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("open lab's file: %w", err)
		}
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			err = os.Remove(name)
		} else if errors.Is(err, unix.EWOULDBLOCK) {
			live, err = true, nil
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return fmt.Errorf("sweep %s: %w", name, err)
		}
	}
	if live {
		return nil
	}
	created, err := r.createdMountPoints()
	if err != nil {
		return err
	}
	for i := len(created) - 1; i >= 0; i-- {
		err := os.Remove(created[i])
		// A real installation may be using the directory.
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTEMPTY) {
			return fmt.Errorf("remove mount point: %w", err)
		}
	}
	if err := os.Remove(r.recordPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove record of mount points: %w", err)
	}
	return nil
}

func (r registry) recordPath() string { return filepath.Join(r.dir, "made.json") }

func (r registry) createdMountPoints() (created []string, err error) {
	if err := fsx.ReadJSON(r.recordPath(), &created); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read record of mount points: %w", err)
	}
	return created, nil
}

// createMountPoints creates missing mount points. It records them first so that a crash cannot leak them.
func (r registry) createMountPoints() error {
	created, err := r.createdMountPoints()
	if err != nil {
		return err
	}
	var missing []string
	for _, p := range r.points {
		if _, err := os.Stat(p); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, p)
		} else if err != nil {
			return fmt.Errorf("stat mount point: %w", err)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if err := fsx.WriteJSON(r.recordPath(), append(created, missing...), 0o644); err != nil {
		return fmt.Errorf("record mount points: %w", err)
	}
	for _, p := range missing {
		if err := os.Mkdir(p, 0o755); err != nil {
			return fmt.Errorf("create mount point: %w", err)
		}
	}
	return nil
}
