package lab

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/lab/clouddisk"
)

// DiskLimits describes a cloud disk. The zero value sets no limit.
type DiskLimits = clouddisk.Limits

// SmallCloudDisk is like Azure's Premium SSD P10 without burst credits.
var SmallCloudDisk = DiskLimits{IOPS: 500, BytesPerSecond: 100e6, Latency: 2 * time.Millisecond}

// CloudDisks sets Options.CloudDisks.
func CloudDisks(o *Options) { o.CloudDisks = true }

// LimitDisk gives these limits to the host's root disk and to each of its volumes. They outlast PowerOff. Like StallDiskRequests and
// DiskUsage, it needs the option CloudDisks.
func (h *Host) LimitDisk(limits DiskLimits) {
	for _, d := range h.disks {
		d.cloud.SetLimits(limits)
	}
}

// StallDiskRequests makes the host's disks complete no request until resume or PowerOff. The page cache keeps working.
func (h *Host) StallDiskRequests() (resume func()) {
	h.setStalled(true)
	return func() { h.setStalled(false) }
}

func (h *Host) setStalled(stalled bool) {
	for _, d := range h.disks {
		d.cloud.SetStalled(stalled)
	}
}

// DiskUsage returns the totals of the host's root disk.
func (h *Host) DiskUsage() clouddisk.Usage { return h.disks[0].cloud.Usage() }

// suspendDiskLimits prepares a power cut, because a process that waits for its disk cannot be killed. The host leaves the network
// first, so that no other host sees it speed up.
func (h *Host) suspendDiskLimits() (restore func()) {
	_ = h.lab.RunInSwitch(h.SetPortDown) // the power cut repeats this, and reports the error
	var former DiskLimits
	for _, d := range h.disks {
		former = d.cloud.SetLimits(DiskLimits{})
	}
	h.setStalled(false)
	return func() { h.LimitDisk(former) }
}

// EvictCache flushes the host's real disks, and drops the contents of their files from the page cache.
func (h *Host) EvictCache() error {
	if err := h.Sync(); err != nil {
		return err
	}
	return filepath.WalkDir(h.Dir(), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = evictFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the host has just removed it
			return nil
		}
		return err
	})
}

func evictFile(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED), unix.Close(fd))
}
