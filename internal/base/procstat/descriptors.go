package procstat

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Descriptor is a file that a process has open.
type Descriptor struct {
	Target     string // a path, or a name such as "pipe:[7]"
	IsWritable bool

	pid  int
	link string // below /proc
}

// Descriptors lists the open files of a process.
func Descriptors(pid int) (open []Descriptor, err error) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	err = Inspect(pid, func() error {
		open = nil
		entries, err := os.ReadDir(dir)
		for _, entry := range entries {
			link := filepath.Join(dir, entry.Name())
			target, err := os.Readlink(link)
			if os.IsPermission(err) {
				return err
			}
			info, infoErr := os.Lstat(link)
			if err == nil && infoErr == nil { // otherwise it was just closed
				open = append(open, Descriptor{Target: target, IsWritable: info.Mode()&0o200 != 0, pid: pid, link: link})
			}
		}
		return err
	})
	return open, err
}

// Stat describes the open file, even if it was renamed or deleted.
func (d Descriptor) Stat() (info os.FileInfo, err error) {
	err = Inspect(d.pid, func() error {
		info, err = os.Stat(d.link)
		return err
	})
	return info, err
}

// Open opens the same file for this process.
func (d Descriptor) Open(flags int) (fd int, err error) {
	err = Inspect(d.pid, func() error {
		fd, err = unix.Open(d.link, flags|unix.O_CLOEXEC, 0)
		return err
	})
	return fd, err
}
