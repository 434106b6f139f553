package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// cpuTicks is the machine's CPU time since boot.
type cpuTicks struct{ busy, total float64 }

func readCPUTicks() (p cpuTicks, err error) {
	data, err := os.ReadFile("/proc/stat")
	if err != nil {
		return p, fmt.Errorf("read time of processors: %w", err)
	}
	line, _, _ := strings.Cut(string(data), "\n")
	// user, nice, system, idle, iowait, irq, softirq, steal; guests are in user.
	for i, field := range strings.Fields(line)[1:9] {
		ticks, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return p, fmt.Errorf("read time of processors: %w", err)
		}
		p.total += ticks
		if !slices.Contains([]int{3, 4}, i) {
			p.busy += ticks
		}
	}
	return p, nil
}

// busySince returns the busy fraction of CPU time.
func (c cpuTicks) busySince(before cpuTicks) float64 {
	return (c.busy - before.busy) / (c.total - before.total)
}
