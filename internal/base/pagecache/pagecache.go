// Package pagecache reports which pages of a file are in the kernel's page cache.
package pagecache

import (
	"os"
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
