package procstat

import (
	"golang.org/x/sys/unix"
)

// RunnablePerCPU counts the children of a process that run or wait for a CPU, per CPU that the process may use.
// It returns 0 if the process has ended.
func RunnablePerCPU(pid int) int {
	var cpus unix.CPUSet
	children, err := Children(pid)
	if err != nil || unix.SchedGetaffinity(pid, &cpus) != nil {
		return 0
	}
	runnable := 0
	for _, child := range children {
		if isRunnable(child) {
			runnable++
		}
	}
	return runnable / max(cpus.Count(), 1)
}

func isRunnable(pid int) bool {
	stat, err := Read(pid)
	return err == nil && stat.State == 'R'
}
