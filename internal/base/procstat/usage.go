package procstat

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Usage is the resource usage of a process and its children.
type Usage struct {
	// Started is in clock ticks since boot. It detects PID reuse.
	Started uint64
	// CPU is the total CPU time, including exited children. It may decrease slightly when a child exits between two reads.
	CPU time.Duration
	// Memory is in bytes: all private memory, plus shared memory counted once.
	Memory uint64
	// Shared is the part of Memory that is shared with other processes of the same program.
	Shared uint64
}

// ReadUsage measures a process and, to bound the cost, at most maxChildren of its children. It fails with fs.ErrNotExist or ESRCH
// if the process does not exist.
func ReadUsage(pid, maxChildren int) (Usage, error) {
	u, err := processUsage(pid, true)
	if err != nil {
		return u, fmt.Errorf("read usage of process %d: %w", pid, err)
	}
	children, err := Children(pid)
	if err != nil {
		return u, err
	}
	for _, child := range children[:min(len(children), maxChildren)] {
		childUsage, err := processUsage(child, false)
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // it has just exited
		}
		if err != nil {
			return u, fmt.Errorf("read usage of process %d: %w", child, err)
		}
		u.CPU += childUsage.CPU
		u.Memory += childUsage.Memory
		u.Shared = max(u.Shared, childUsage.Shared)
	}
	u.Memory += u.Shared
	return u, nil
}

// processUsage measures one process and, if reaped is set, its exited children. Memory excludes shared memory.
func processUsage(pid int, reaped bool) (u Usage, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return u, err
	}
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return u, err
	}
	return parseUsage(stat, statm, reaped, uint64(os.Getpagesize()))
}

func parseUsage(stat, statm []byte, reaped bool, page uint64) (u Usage, err error) {
	f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(f) < 20 {
		return u, fmt.Errorf("unknown format %q", stat)
	}
	times := f[11:13] // utime and stime
	if reaped {
		times = f[11:15]
	}
	for _, t := range times {
		ticks, err := strconv.ParseUint(t, 10, 64)
		if err != nil {
			return u, fmt.Errorf("unknown format %q", stat)
		}
		u.CPU += time.Duration(ticks) * (time.Second / userHZ)
	}
	var size, resident, shared uint64
	if _, err := fmt.Sscan(string(statm), &size, &resident, &shared); err != nil || shared > resident {
		return u, fmt.Errorf("unknown format %q", statm)
	}
	u.Started, err = strconv.ParseUint(f[19], 10, 64)
	u.Memory, u.Shared = (resident-shared)*page, shared*page
	return u, err
}
