package clouddisk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxRequestBytes is the most that Azure and AWS count as one request.
	maxRequestBytes = 256 << 10
	queueDepth      = 128
	// maxDirtyBytes is the unwritten page cache that Linux allows on a host with 4 GB of memory.
	maxDirtyBytes = 800 << 20
	// firstDevice is far above the numbers that other programs get, which are the lowest free ones.
	firstDevice = 1000
)

// mountFUSE creates a file system that consists of one file. It has no mount point, and so ends with its last open descriptor.
func mountFUSE() (connection, mount *os.File, err error) {
	context, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, nil, err
	}
	defer unix.Close(context)
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	connection = os.NewFile(uintptr(device), "/dev/fuse")
	err = errors.Join(
		unix.FsconfigSetString(context, "fd", strconv.Itoa(device)),
		unix.FsconfigSetString(context, "rootmode", strconv.FormatInt(fileMode, 8)),
		unix.FsconfigSetString(context, "user_id", "0"),
		unix.FsconfigSetString(context, "group_id", "0"),
		unix.FsconfigCreate(context))
	if err != nil {
		return nil, nil, errors.Join(err, connection.Close())
	}
	root, err := unix.Fsmount(context, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return nil, nil, errors.Join(err, connection.Close())
	}
	return connection, os.NewFile(uintptr(root), "FUSE mount"), nil
}

// addLoop attaches the mount's file to a device that did not exist before, because the settings of a queue outlast its use.
func addLoop(mount *os.File) (loop *os.File, number int, err error) {
	// Without direct I/O, the loop driver would pass on one request at a time, through a second cache.
	file, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", mount.Fd()), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, 0, fmt.Errorf("open the FUSE file: %w", err)
	}
	defer unix.Close(file)
	for number = firstDevice; ; number++ {
		loop, err = tryNewLoop(number, file)
		if !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.EBUSY) {
			return loop, number, err
		}
	}
}

func tryNewLoop(number, file int) (*os.File, error) {
	if err := controlLoop(unix.LOOP_CTL_ADD, number); err != nil {
		return nil, err
	}
	loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(file), Size: 512, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	if err := unix.IoctlLoopConfigure(int(loop.Fd()), &config); err != nil {
		return nil, errors.Join(err, loop.Close())
	}
	return loop, nil
}

// removeLoop retries while the kernel is still releasing the device, or udev is reading it. A device in use is never removed.
func removeLoop(number int) (err error) {
	for range 500 {
		if err = controlLoop(unix.LOOP_CTL_REMOVE, number); !errors.Is(err, unix.EBUSY) {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	return err
}

func controlLoop(request uint, number int) error {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return err
	}
	defer control.Close()
	return unix.IoctlSetInt(int(control.Fd()), request, number)
}

// configureQueue gives a device the settings of a data disk in a cloud image.
func configureQueue(number int) error {
	for _, setting := range []struct {
		file  string
		value any
	}{
		{"queue/scheduler", "none"},
		{"queue/nr_requests", queueDepth},
		{"queue/max_sectors_kb", maxRequestBytes >> 10},
		{"queue/read_ahead_kb", 128},
		{"queue/nomerges", 0},
		{"queue/write_cache", "write through"},
		{"bdi/strict_limit", 1},
		{"bdi/max_bytes", maxDirtyBytes},
	} {
		path := fmt.Sprintf("/sys/block/loop%d/%s", number, setting.file)
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) { // the last two need Linux 6.2
			continue
		}
		if err := os.WriteFile(path, fmt.Append(nil, setting.value), 0); err != nil {
			return err
		}
	}
	return nil
}
