package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Memory is the memory of a host with a fixed size.
type Memory struct {
	host *Host
	dir  *os.File // of the cgroup, which is mounted only for the lab's thread
	undo func() error
}

// SetMemorySize limits all later commands of the host together, also after a power cycle. Their page cache counts, except for files
// that another process has read first, such as the programs. It needs the cgroup v1 memory controller.
func (h *Host) SetMemorySize(bytes int64) (m *Memory, err error) {
	m = &Memory{host: h}
	g := h.newCgroup("memory")
	m.undo, err = h.limitIn(g, "memory", anyProcess, map[string]int64{"memory.limit_in_bytes": bytes, "memory.swappiness": 0})
	if err != nil {
		return nil, err
	}
	err = h.lab.RunInSwitch(func() (err error) {
		m.dir, err = os.Open(g.dir)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, m.undo())
	}
	h.SetCgroup(m.path())
	return m, nil
}

func (m *Memory) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.dir.Fd()) }

// Close lifts the limit.
func (m *Memory) Close() error {
	m.host.SetCgroup("")
	return errors.Join(m.dir.Close(), m.undo())
}

// Kills returns the number of processes that the OOM killer has killed.
func (m *Memory) Kills() (int64, error) { return m.sum("memory.oom_control", "oom_kill") }

// Used returns the bytes that the kernel cannot reclaim without swap: the private and the shared memory of processes.
func (m *Memory) Used() (int64, error) { return m.sum("memory.stat", "rss", "shmem") }

// sum adds up the named lines of one of the cgroup's files.
func (m *Memory) sum(file string, names ...string) (total int64, err error) {
	text, err := os.ReadFile(filepath.Join(m.path(), file))
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		_, rest, _ := strings.Cut("\n"+string(text), "\n"+name+" ")
		value, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("read %s in %s: %w", name, file, err)
		}
		total += n
	}
	return total, nil
}
