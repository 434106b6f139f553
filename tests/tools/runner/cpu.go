package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// cpuTicks is the machine's CPU time since boot.
type cpuTicks struct{ idle, total uint64 }

// readCPUTicks returns zero if /proc/stat is unavailable.
func readCPUTicks() cpuTicks {
	data, err := os.ReadFile("/proc/stat")
	if err != nil {
		return cpuTicks{}
	}
	first, _, _ := strings.Cut(string(data), "\n")
	var t cpuTicks
	for i, field := range strings.Fields(first) {
		n, err := strconv.ParseUint(field, 10, 64)
		if err != nil || i > 8 { // skip the label, and guest time, which user time includes
			continue
		}
		t.total += n
		if i == 4 {
			t.idle = n
		}
	}
	return t
}

// idleSince formats the idle share of CPU time. A high share means that more packages could run in parallel.
func (t cpuTicks) idleSince(before cpuTicks) string {
	if t.total <= before.total {
		return "idle time unknown"
	}
	return fmt.Sprintf("processors idle for %d %% of it", 100*(t.idle-before.idle)/(t.total-before.total))
}

// parseCPUTime reads the line that tests/tools/cputime.sh prints after a test binary has ended.
func parseCPUTime(line string) (used time.Duration, ok bool) {
	value, found := strings.CutPrefix(line, "CPU time of the package: ")
	used, err := time.ParseDuration(strings.TrimSpace(value))
	return used, found && err == nil
}
