package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuPeriod is the kernel's default CFS quota period.
const cpuPeriod = 100 * time.Millisecond

// LimitCPU limits the host's processes to a shared fraction of one core. Commands started later are not limited. It needs the
// cgroup v1 cpu controller.
func (h *Host) LimitCPU(cores float64) (undo func() error, err error) {
	return h.LimitCPUOf(anyProcess, cores)
}

func anyProcess(Proc) bool { return true }

// LimitCPUOf is like LimitCPU for the matching processes and their future children.
func (h *Host) LimitCPUOf(match func(Proc) bool, cores float64) (undo func() error, err error) {
	return h.limit("cpu", match, map[string]int64{
		"cpu.cfs_period_us": cpuPeriod.Microseconds(), "cpu.cfs_quota_us": int64(cores * float64(cpuPeriod.Microseconds())),
	})
}

// LimitMemory lets the host's processes together allocate extraBytes beyond their current usage before the OOM killer kills a
// process. Otherwise it is like LimitCPU, with the memory controller.
func (h *Host) LimitMemory(extraBytes int64) (undo func() error, err error) {
	return h.limit("memory", anyProcess, map[string]int64{"memory.limit_in_bytes": extraBytes})
}

func (h *Host) limit(controller string, match func(Proc) bool, settings map[string]int64) (undo func() error, err error) {
	return h.limitIn(h.newCgroup(controller), controller, match, settings)
}

func (h *Host) newCgroup(controller string) *cgroup {
	// The underscore prevents a collision with a host's directory.
	return &cgroup{mount: filepath.Join(h.lab.dir, controller+"_cgroup-"+h.Name())}
}

func (h *Host) limitIn(g *cgroup, controller string, match func(Proc) bool, settings map[string]int64) (undo func() error, err error) {
	// Only the lab's thread sees the mount.
	if err := h.lab.RunInSwitch(func() error { return g.limit(h, controller, match, settings) }); err != nil {
		return nil, errors.Join(fmt.Errorf("limit %s of %s: %w", controller, h.Name(), err), h.lab.RunInSwitch(g.removeLimit))
	}
	h.lab.log.Info("host limited", "host", h.Name(), "controller", controller, "settings", settings)
	return func() error {
		if err := h.lab.RunInSwitch(g.removeLimit); err != nil {
			return fmt.Errorf("lift limit of %s of %s: %w", controller, h.Name(), err)
		}
		h.lab.log.Info("limit lifted", "host", h.Name(), "controller", controller)
		return nil
	}, nil
}

// cgroupRemoveTimeout leaves ample time for an OOM-killed process to exit.
const cgroupRemoveTimeout = 10 * time.Second

// cgroup holds a host's processes. It is a child of the lab owner's cgroup, whose limits still apply.
type cgroup struct{ mount, parent, dir string }

func (c *cgroup) limit(h *Host, controller string, match func(Proc) bool, settings map[string]int64) error {
	controllers, parent, err := ownCgroup(controller)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.mount, 0o755); err != nil {
		return fmt.Errorf("create mount point: %w", err)
	}
	if err := unix.Mount("pgha-lab", c.mount, "cgroup", 0, controllers); err != nil {
		return fmt.Errorf("mount control groups: %w", err)
	}
	c.parent = filepath.Join(c.mount, parent)
	dir := filepath.Join(c.parent, fmt.Sprintf("pgha-lab-%d-%s", os.Getpid(), h.Name()))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("create control group: %w", err)
	}
	c.dir = dir
	for file, value := range settings {
		if err := os.WriteFile(filepath.Join(dir, file), strconv.AppendInt(nil, value, 10), 0); err != nil {
			return fmt.Errorf("set limit: %w", err)
		}
	}
	return moveToCgroup(dir, func() ([]int, error) {
		procs, err := h.Processes()
		var pids []int
		for _, p := range procs {
			if p.State != 'Z' && match(p) {
				pids = append(pids, p.PID)
			}
		}
		return pids, err
	})
}

// removeLimit undoes limit, also after a partial failure.
func (c *cgroup) removeLimit() error {
	if c.dir != "" {
		if err := c.remove(); err != nil {
			return err
		}
	}
	if c.parent != "" {
		if err := unix.Unmount(c.mount, 0); err != nil {
			return fmt.Errorf("unmount control groups: %w", err)
		}
	}
	return nil
}

// remove moves the processes out of the group, and removes it.
func (c *cgroup) remove() error {
	for deadline := time.Now().Add(cgroupRemoveTimeout); ; time.Sleep(pollInterval) {
		if err := moveToCgroup(c.parent, func() ([]int, error) { return cgroupPIDs(c.dir) }); err != nil {
			return err
		}
		err := os.Remove(c.dir)
		if err == nil {
			return nil
		}
		// An exiting process is no longer listed but still keeps the cgroup busy.
		if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
			return fmt.Errorf("remove control group: %w", err)
		}
	}
}

// moveToCgroup moves processes into a cgroup until list returns no new PIDs, to catch concurrent forks.
func moveToCgroup(dir string, list func() ([]int, error)) error {
	moved := map[int]bool{}
	for {
		pids, err := list()
		if err != nil {
			return err
		}
		pids = slices.DeleteFunc(pids, func(pid int) bool { return moved[pid] })
		if len(pids) == 0 {
			return nil
		}
		for _, pid := range pids {
			err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), strconv.AppendInt(nil, int64(pid), 10), 0)
			if err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("move process %d to control group: %w", pid, err)
			}
			moved[pid] = true
		}
	}
}

func cgroupPIDs(dir string) ([]int, error) {
	data, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil {
		return nil, fmt.Errorf("list control group: %w", err)
	}
	var pids []int
	for _, word := range strings.Fields(string(data)) {
		pid, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("list control group: %w", err)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// ownCgroup returns all controllers of the hierarchy that contains controller, and this process's cgroup in it.
func ownCgroup(controller string) (controllers, group string, err error) {
	data, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", "", fmt.Errorf("find own control group: %w", err)
	}
	for line := range strings.Lines(string(data)) {
		field := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(field) == 3 && slices.Contains(strings.Split(field[1], ","), controller) {
			return field[1], field[2], nil
		}
	}
	return "", "", fmt.Errorf("the %s controller is not in a cgroup v1 hierarchy", controller)
}
