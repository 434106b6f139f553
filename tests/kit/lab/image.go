package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
	"pgha/tests/kit/lab/clouddisk"
)

// fileSystem says how to create and mount an image.
type fileSystem struct {
	name, debianPackage string
	mkfsArgs            []string
	mountOptions        string
}

// Images are sparse, so nothing needs zeroing, and discard returns the space of deleted files to the machine.
var (
	ext4 = fileSystem{
		name: "ext4", debianPackage: "e2fsprogs",
		mkfsArgs:     []string{"-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1"},
		mountOptions: "errors=remount-ro,noinit_itable,discard",
	}
	xfs = fileSystem{name: "xfs", debianPackage: "xfsprogs", mkfsArgs: []string{"-q"}, mountOptions: "discard"}
)

// image is a file system in a file. It holds its loop device open, so that the device's number cannot pass to another file. The kernel
// frees the device when this process and the lab's mounts are gone.
type image struct {
	fileSystem
	loop  *os.File
	cloud *clouddisk.Disk // nil without the option CloudDisks
}

// newImage creates an empty file system without reserved blocks.
func newImage(path string, bytes int64, kind fileSystem, cloud bool) (*image, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	if err := file.Truncate(bytes); err != nil {
		return nil, err
	}
	mkfs := exec.Command("mkfs."+kind.name, kind.mkfsArgs...)
	mkfs.Args = append(mkfs.Args, path)
	if out, err := mkfs.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s (package %s): %w: %s", mkfs, kind.debianPackage, err, out)
	}
	created := &image{fileSystem: kind}
	if cloud {
		created.cloud, created.loop, err = clouddisk.Attach(file)
	} else {
		created.loop, err = attachLoop(file)
	}
	if err != nil {
		return nil, fmt.Errorf("attach %s to a loop device (a container needs the machine's /dev): %w", path, err)
	}
	return created, nil
}

func (i *image) close() error {
	if i.cloud == nil {
		return i.loop.Close()
	}
	return errors.Join(i.cloud.Close(), i.loop.Close())
}

func attachLoop(file *os.File) (*os.File, error) {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer func() { _ = control.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	for {
		loop, err := tryFreeLoop(control, file)
		// Another lab may have taken the same device, or be releasing it.
		lostRace := errors.Is(err, unix.EBUSY) || errors.Is(err, unix.ENXIO) || errors.Is(err, fs.ErrNotExist)
		if !lostRace || !poll.Sleep(ctx, pollInterval) {
			return loop, err
		}
	}
}

func tryFreeLoop(control, file *os.File) (*os.File, error) {
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE) // adds a device if none is free
	if err != nil {
		return nil, err
	}
	loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(file.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	if err := unix.IoctlLoopConfigure(int(loop.Fd()), &config); err != nil {
		return nil, errors.Join(err, loop.Close())
	}
	return loop, nil
}

// mount mounts the image in the calling thread's namespace, which replays the journal.
func (i *image) mount(point string) error {
	if err := os.MkdirAll(point, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(i.loop.Name(), point, i.name, unix.MS_NOATIME, i.mountOptions); err != nil {
		return fmt.Errorf("mount %s on %s: %w", i.loop.Name(), point, err)
	}
	return nil
}

// awaitUnmounted waits until the kernel has dropped the file system and its cache. An earlier mount would revive both.
func (i *image) awaitUnmounted() error {
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	for {
		err := i.checkUnused()
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EBUSY) || !poll.Sleep(ctx, pollInterval) {
			return fmt.Errorf("release the disk (does the test hold one of its files open?): %w", err)
		}
	}
}

func (i *image) checkUnused() error {
	// A child would keep the exclusive descriptor until its exec, and so make the next mount fail.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	device, err := os.OpenFile(i.loop.Name(), os.O_RDONLY|os.O_EXCL, 0)
	if err != nil {
		return err
	}
	return device.Close()
}

var errForeignFileSystem = errors.New("it is not on the host's own image")

// withOwnDirectory calls f with a descriptor of dir, unless dir is on another file system, such as the machine's.
func (i *image) withOwnDirectory(dir string, f func(fd int) error) error {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", dir, err)
	}
	defer func() { _ = unix.Close(fd) }()
	var opened, device unix.Stat_t
	if err := errors.Join(unix.Fstat(fd, &opened), unix.Fstat(int(i.loop.Fd()), &device)); err != nil {
		return fmt.Errorf("identify %s: %w", dir, err)
	}
	if opened.Dev != device.Rdev {
		return fmt.Errorf("refusing %s: %w", dir, errForeignFileSystem)
	}
	return f(fd)
}

// shutDown makes the file system at dir fail with EIO. Nothing more reaches the image, not even the journal.
func (i *image) shutDown(dir string) error {
	const request, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, which is also XFS_IOC_GOINGDOWN
	err := i.withOwnDirectory(dir, func(fd int) error { return unix.IoctlSetPointerInt(fd, request, noLogFlush) })
	if errors.Is(err, unix.EIO) { // it is shut down already
		return nil
	}
	return err
}

// raiseError makes the file system at dir react as to damaged metadata: ext4 turns read-only, and XFS shuts down.
func (i *image) raiseError(dir string) error {
	if i.name != ext4.name {
		return i.shutDown(dir)
	}
	trigger := filepath.Join("/sys/fs/ext4", filepath.Base(i.loop.Name()), "trigger_fs_error")
	return i.withOwnDirectory(dir, func(int) error { return os.WriteFile(trigger, []byte("a test of pgha"), 0) })
}

// sync flushes the file system at dir.
func (i *image) sync(dir string) error { return i.withOwnDirectory(dir, unix.Syncfs) }
