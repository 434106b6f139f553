package procstat

import (
	"fmt"
	"os"
	"strconv"
	"time"
)

// Demand shows whether a process wants a CPU, and how much it has had. It includes all threads and their children.
type Demand struct {
	Runnable bool          // a thread runs or waits for a CPU
	CPU      time.Duration // used since the start
}

// ReadDemand returns the Demand of a process. Unlike the kernel's schedstat, the state of a thread shows a wait before it has ended.
func ReadDemand(pid int) (Demand, error) {
	usage, err := processUsage(pid, true)
	if err != nil {
		return Demand{}, fmt.Errorf("read usage of process %d: %w", pid, err)
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return Demand{}, fmt.Errorf("list threads of process %d: %w", pid, err)
	}
	d := Demand{CPU: usage.CPU}
	// A thread or a child that cannot be read has just exited.
	for _, thread := range threads {
		tid, _ := strconv.Atoi(thread.Name())
		d.Runnable = d.Runnable || isRunnable(tid)
	}
	for _, child := range childrenOfThreads(pid) {
		childUsage, _ := processUsage(child, false)
		d.CPU += childUsage.CPU
		d.Runnable = d.Runnable || isRunnable(child)
	}
	return d, nil
}
