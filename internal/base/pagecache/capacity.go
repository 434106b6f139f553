package pagecache

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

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
