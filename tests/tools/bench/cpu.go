package main

import (
	"errors"
	"fmt"

	"github.com/prometheus/procfs"
)

// machineCPU is the machine's CPU time since boot, in seconds.
type machineCPU struct{ busy, total float64 }

func readMachineCPU() (machineCPU, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return machineCPU{}, err
	}
	stat, err := proc.Stat()
	t := stat.CPUTotal
	busy := t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ + t.Steal // User includes the time of guests
	return machineCPU{busy: busy, total: busy + t.Idle + t.Iowait}, err
}

// busySince returns the busy fraction of CPU time.
func (c machineCPU) busySince(before machineCPU) float64 {
	return (c.busy - before.busy) / (c.total - before.total)
}

func describeProcessor() (string, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return "", err
	}
	cores, err := proc.CPUInfo()
	if err != nil || len(cores) == 0 {
		return "", errors.Join(errors.New("/proc/cpuinfo names no processor"), err)
	}
	return fmt.Sprintf("%d cores of %s", len(cores), cores[0].ModelName), nil
}
