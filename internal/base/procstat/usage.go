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

// Usage is what a process takes of the host, with its children.
type Usage struct {
	// Started tells one process of a number from another, in clock ticks since boot.
	Started uint64
	// CPU is the processor time of all, of those that have ended too. It may go back
	// a little when a child ends between two looks.
	CPU time.Duration
	// Memory is in bytes: what each has for itself, and once what they share.
	Memory uint64
	// Shared is the part of Memory that others who run the same program have as well.
	Shared uint64
}

// UsageOf looks at a process and its children, at most most of them, which bounds
// what the look costs. It fails with fs.ErrNotExist or ESRCH when there is none.
func UsageOf(pid, most int) (Usage, error) {
	u, err := usage(pid, true)
	if err != nil {
		return u, fmt.Errorf("read usage of process %d: %w", pid, err)
	}
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid))
	if err != nil {
		return u, fmt.Errorf("list children of process %d: %w", pid, err)
	}
	children := strings.Fields(string(data))
	for _, c := range children[:min(len(children), most)] {
		child, err := strconv.Atoi(c)
		if err != nil {
			return u, fmt.Errorf("list children of process %d: %w", pid, err)
		}
		of, err := usage(child, false)
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // it has just ended
		}
		if err != nil {
			return u, fmt.Errorf("read usage of process %d: %w", child, err)
		}
		u.CPU += of.CPU
		u.Memory += of.Memory
		u.Shared = max(u.Shared, of.Shared)
	}
	u.Memory += u.Shared
	return u, nil
}

// usage looks at one process, and with reaped at its children that have ended. Its Memory
// is without what is shared.
func usage(pid int, reaped bool) (u Usage, err error) {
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
	times := f[11:13] // of its own: user, system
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
