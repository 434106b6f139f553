// Package pagecache reports which pages of a file are in the kernel's page cache.
package pagecache

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Resident returns one byte for each page (os.Getpagesize) of f. Bit 0 is set if the page is cached. Resident reads no data.
// The kernel reports every page as cached to a process that neither owns the file nor may write to it.
func Resident(f *os.File) ([]byte, error) {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return nil, err
	}
	// The mapping is never accessed, so a file that shrinks causes no SIGBUS.
	mapping, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: f.Name(), Err: err}
	}
	defer func() { _ = unix.Munmap(mapping) }()
	pages := make([]byte, (len(mapping)-1)/os.Getpagesize()+1)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&mapping[0])), uintptr(len(mapping)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return nil, &os.PathError{Op: "mincore", Path: f.Name(), Err: errno}
	}
	return pages, nil
}

// Capacity returns the size in bytes that the page cache can reach, within the limits of this process's cgroup (version 2).
// root is the root file system.
func Capacity(root fs.FS) int64 {
	field := func(file, label string) string {
		data, _ := fs.ReadFile(root, file) // a missing file sets no limit
		_, rest, _ := strings.Cut("\n"+string(data), "\n"+label)
		value, _, _ := strings.Cut(rest, "\n")
		return strings.TrimSpace(strings.TrimSuffix(value, "kB"))
	}
	number := func(file, label string) int64 {
		n, _ := strconv.ParseInt(field(file, label), 10, 64) // 0 for "max"
		return n
	}
	capacity := number("proc/meminfo", "MemAvailable:") << 10
	const cgroups = "sys/fs/cgroup"
	for dir := path.Join(cgroups, field("proc/self/cgroup", "0::")); strings.HasPrefix(dir, cgroups); dir = path.Dir(dir) {
		for _, name := range []string{"/memory.max", "/memory.high"} {
			if limit := number(dir+name, ""); limit > 0 {
				capacity = min(capacity, limit-number(dir+"/memory.stat", "anon ")-number(dir+"/memory.stat", "shmem "))
			}
		}
	}
	return max(0, capacity)
}
