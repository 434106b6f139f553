package doctor

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
)

const (
	// Limits of the latency test on etcd's disk.
	maxTestWrites     = 8
	testWriteSize     = 4096
	testWritesTimeout = 2 * time.Second
)

// readDiskLatency times small writes on etcd's file system. The file is unlinked, so even a crash leaves nothing behind.
func readDiskLatency(ctx context.Context, s *localNode) (applyFunc, error) {
	dir := filepath.Join(s.paths.Lib, "etcd")
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		dir = s.paths.Lib
	}
	latency := DiskLatency{}
	if s.daemon != nil {
		var err error
		latency.Count, latency.Slow, err = countSlowWrites(prometheus.DefaultGatherer)
		if err != nil {
			return nil, err
		}
	}
	latencies, err := timeWrites(ctx, dir)
	if err != nil {
		latency.Error = err.Error()
	} else {
		slices.Sort(latencies)
		latency.Typical, latency.Worst = latencies[len(latencies)/2], latencies[len(latencies)-1]
	}
	return func(f *Facts) { f.WAL = latency }, nil
}

func timeWrites(ctx context.Context, dir string) (latencies []time.Duration, err error) {
	f, err := openUnlinkedFile(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	block := make([]byte, testWriteSize)
	start := time.Now()
	for len(latencies) < maxTestWrites && time.Since(start) < testWritesTimeout && ctx.Err() == nil {
		writeStart := time.Now()
		if _, err := f.Write(block); err != nil {
			return nil, err
		}
		if err := unix.Fdatasync(int(f.Fd())); err != nil {
			return nil, fmt.Errorf("fsync in %s: %w", dir, err)
		}
		latencies = append(latencies, time.Since(writeStart))
	}
	if len(latencies) == 0 {
		return nil, context.Cause(ctx)
	}
	return latencies, nil
}

// openUnlinkedFile opens a file that is deleted when it is closed.
func openUnlinkedFile(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err == nil {
		return os.NewFile(uintptr(fd), filepath.Join(dir, "unnamed")), nil
	}
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EISDIR) {
		return nil, fmt.Errorf("write to %s: %w", dir, err)
	}
	f, err := os.CreateTemp(filepath.Dir(dir), ".doctor-") // O_TMPFILE is not supported
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// countSlowWrites reads the fsync histogram of the embedded etcd.
func countSlowWrites(g prometheus.Gatherer) (count, slow uint64, err error) {
	families, err := g.Gather()
	if err != nil {
		return 0, 0, fmt.Errorf("read etcd's metrics: %w", err)
	}
	for _, fam := range families {
		if fam.GetName() != "etcd_disk_wal_fsync_duration_seconds" {
			continue
		}
		for _, m := range fam.GetMetric() {
			h := m.GetHistogram()
			count += h.GetSampleCount()
			for _, b := range h.GetBucket() {
				if b.GetUpperBound() >= SlowWrite.Seconds() {
					slow += h.GetSampleCount() - b.GetCumulativeCount()
					break
				}
			}
		}
	}
	return count, slow, nil
}

func readDisks(_ context.Context, s *localNode) (applyFunc, error) {
	type place struct{ contents, path string }
	places := []place{{"pgha", s.paths.Lib}, {"logs", s.paths.Log}}
	if s.state.Role == cluster.RoleData && s.cfg.Postgres.DataDir != "" {
		places = slices.Insert(places, 0, place{servicePostgres, s.cfg.Postgres.DataDir})
		if wal, err := os.Readlink(filepath.Join(s.cfg.Postgres.DataDir, "pg_wal")); err == nil {
			places = slices.Insert(places, 1, place{"PostgreSQL's WAL", wal})
		}
	}
	var disks []Disk
	seen := map[uint64]int{}
	for _, p := range places {
		var st unix.Stat_t
		if err := unix.Stat(p.path, &st); errors.Is(err, unix.ENOENT) {
			continue // the directory is being recreated
		} else if err != nil {
			return nil, fmt.Errorf("stat %s: %w", p.path, err)
		}
		if i, ok := seen[st.Dev]; ok {
			disks[i].What += ", " + p.contents
			continue
		}
		var vfs unix.Statfs_t
		if err := unix.Statfs(p.path, &vfs); err != nil {
			return nil, fmt.Errorf("read free space of %s: %w", p.path, err)
		}
		block := uint64(vfs.Frsize)
		seen[st.Dev] = len(disks)
		disks = append(disks, Disk{Path: p.path, What: p.contents, Free: vfs.Bavail * block,
			Size: vfs.Blocks * block, Inodes: vfs.Files, FreeInodes: vfs.Ffree})
	}
	return func(f *Facts) { f.Disks = disks }, nil
}

func readMemory(context.Context, *localNode) (applyFunc, error) {
	data, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return nil, err
	}
	m := parseMemory(data)
	overcommit, err := readNumbers("/proc/sys/vm/overcommit_memory", 1)
	if err != nil {
		return nil, err
	}
	m.Overcommit = int(overcommit[0])
	if limit := host.Memory(); limit > 0 && limit < m.Total { // container limit
		m.Total, m.Available = limit, min(limit, m.Available)
	}
	return func(f *Facts) { f.Memory = m }, nil
}

// parseMemory reads /proc/meminfo.
func parseMemory(data []byte) Memory {
	v := map[string]uint64{}
	for lines := bufio.NewScanner(bytes.NewReader(data)); lines.Scan(); {
		name, rest, _ := strings.Cut(lines.Text(), ":")
		fields := strings.Fields(rest)
		if len(fields) == 0 {
			continue
		}
		n, err := strconv.ParseUint(fields[0], 10, 64)
		if err == nil && len(fields) > 1 {
			n *= 1024 // kB
		}
		v[name] = n
	}
	return Memory{
		Total: v["MemTotal"], Available: v["MemAvailable"], SwapTotal: v["SwapTotal"], SwapFree: v["SwapFree"],
		Committed: v["Committed_AS"], CommitLimit: v["CommitLimit"],
		HugeTotal: v["HugePages_Total"] * v["Hugepagesize"],
		HugeFree:  (v["HugePages_Free"] - min(v["HugePages_Free"], v["HugePages_Rsvd"])) * v["Hugepagesize"],
	}
}

// readNumbers parses the first want numbers of a file in /proc.
func readNumbers(path string, want int) ([]uint64, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(string(data))
	if len(fields) < want {
		return nil, fmt.Errorf("read %s: expected %d numbers, found %q", path, want, data)
	}
	out := make([]uint64, want)
	for i := range out {
		out[i], err = strconv.ParseUint(fields[i], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
	}
	return out, nil
}

func readKernel(_ context.Context, s *localNode) (applyFunc, error) {
	files, err := readNumbers("/proc/sys/fs/file-nr", 3) // open, free, maximum
	if err != nil {
		return nil, err
	}
	backlog, err := readNumbers("/proc/sys/net/core/somaxconn", 1)
	if err != nil {
		return nil, err
	}
	k := Kernel{FilesOpen: files[0], FilesMax: files[2], Backlog: int(backlog[0]), CPUs: host.CPUs()}
	load, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Sscan(string(load), &k.Load); err != nil {
		return nil, fmt.Errorf("read the load: %w", err)
	}
	if s.daemon != nil {
		var limit unix.Rlimit
		if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			return nil, fmt.Errorf("read the limit of open files: %w", err)
		}
		k.DaemonFiles = limit.Max
	}
	_, err = os.Stat("/run/reboot-required")
	k.RebootRequired = err == nil
	return func(f *Facts) { f.Kernel = k }, nil
}
