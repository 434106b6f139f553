package pace

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
)

const (
	// A commit waits behind one part of a flush. The parts grow only if there would be more than maxParts.
	minPartBytes = 1 << 20
	maxParts     = 4096
	// timestampLag allows for the coarse clock that dates files.
	timestampLag = 20 * time.Millisecond
)

// openFile is a file that another process has open.
type openFile struct {
	procstat.Descriptor
	size int64
}

// changedFiles lists the files on the disks that the processes have open for writing, and that have changed since a time.
func (d disks) changedFiles(pids []int, since time.Time) (files []openFile) {
	for _, pid := range pids {
		open, _ := procstat.Descriptors(pid) // it may have exited
		for _, descriptor := range open {
			if !isOutput(descriptor) {
				continue
			}
			info, err := descriptor.Stat()
			if err == nil && d.holds(info) && info.ModTime().After(since.Add(-timestampLag)) {
				files = append(files, openFile{descriptor, info.Size()})
			}
		}
	}
	return files
}

func (d disks) holds(info os.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && info.Mode().IsRegular() && d[stat.Dev]
}

// isOutput excludes the live files that a backup reads. It includes the WAL that a recovery reads: its writer has exited without a sync.
func isOutput(descriptor procstat.Descriptor) bool {
	return descriptor.IsWritable || filepath.Base(filepath.Dir(descriptor.Target)) == "pg_wal"
}

// flushInParts writes the files' dirty pages for as long as yield returns true. The kernel would write them later and all at once.
func flushInParts(files []openFile, yield func() bool) {
	var total int64
	for _, f := range files {
		total += f.size
	}
	for _, f := range files {
		f.flush(max(total/maxParts, minPartBytes), yield)
	}
}

// flush ignores errors. The program has its own descriptor, on which its fsync still reports a failed write.
func (f openFile) flush(partBytes int64, yield func() bool) {
	fd, err := f.Open(unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY)
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(fd) }()
	for offset := int64(0); offset < f.size && yield(); offset += partBytes {
		_ = unix.SyncFileRange(fd, offset, partBytes, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
	}
}
