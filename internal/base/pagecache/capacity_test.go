package pagecache

import (
	"testing"
	"testing/fstest"
)

func TestCapacityIsTheLowestLimit(t *testing.T) {
	root := fstest.MapFS{}
	for _, step := range []struct {
		file, text string
		want       int64
	}{
		{"proc/self/cgroup", "0::/system.slice/pgha.service\n", 0},
		{"proc/meminfo", "MemTotal:  99 kB\nMemAvailable:   10 kB\n", 10240},
		{"sys/fs/cgroup/system.slice/pgha.service/memory.max", "max\n", 10240},
		{"sys/fs/cgroup/memory.max", "9000\n", 9000},
		{"sys/fs/cgroup/system.slice/memory.high", "8000\n", 8000},
		{"sys/fs/cgroup/system.slice/memory.stat", "anon 1000\nfile 5000\nshmem 2000\nactive_anon 7\n", 5000},
		{"sys/fs/cgroup/system.slice/memory.high", "100\n", 0},
	} {
		root[step.file] = &fstest.MapFile{Data: []byte(step.text)}
		if got := Capacity(root); got != step.want {
			t.Errorf("with %q in %s: %d, want %d", step.text, step.file, got, step.want)
		}
	}
}
