package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// cpuSeconds is the machine's CPU time since boot.
type cpuSeconds struct{ idle, total float64 }

// readCPUSeconds returns zero if /proc/stat is unavailable.
func readCPUSeconds() cpuSeconds {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return cpuSeconds{}
	}
	stat, err := proc.Stat()
	if err != nil {
		return cpuSeconds{}
	}
	cpu := stat.CPUTotal // its user time includes the guest time
	return cpuSeconds{idle: cpu.Idle, total: cpu.User + cpu.Nice + cpu.System + cpu.Idle + cpu.Iowait + cpu.IRQ + cpu.SoftIRQ + cpu.Steal}
}

// idleSince formats the idle share of CPU time. A high share means that more packages could run in parallel.
func (c cpuSeconds) idleSince(before cpuSeconds) string {
	if c.total <= before.total {
		return "idle time unknown"
	}
	return fmt.Sprintf("processors idle for %.0f %% of it", 100*(c.idle-before.idle)/(c.total-before.total))
}

// parseCPUTime reads the line that tests/tools/cputime.sh prints after a test binary has ended.
func parseCPUTime(line string) (used time.Duration, ok bool) {
	value, found := strings.CutPrefix(line, "CPU time of the package: ")
	used, err := time.ParseDuration(strings.TrimSpace(value))
	return used, found && err == nil
}
