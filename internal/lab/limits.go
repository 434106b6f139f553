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

// cpuPeriod is how often the kernel gives a host its share anew: the default.
const cpuPeriod = 100 * time.Millisecond

// LimitCPU gives all processes of the host together that part of one core, and
// returns what lifts the limit. Commands that are started meanwhile are free of
// it. It needs the cpu controller of control groups, version 1.
func (h *Host) LimitCPU(cores float64) (undo func() error, err error) {
	return h.limit("cpu", map[string]int64{
		"cpu.cfs_period_us": cpuPeriod.Microseconds(), "cpu.cfs_quota_us": int64(cores * float64(cpuPeriod.Microseconds())),
	})
}

// LimitMemory leaves all processes of the host together so many bytes beside what
// they have now; above it, the kernel's OOM killer chooses one of them. The rest is
// as with LimitCPU, with the memory controller.
func (h *Host) LimitMemory(more int64) (undo func() error, err error) {
	return h.limit("memory", map[string]int64{"memory.limit_in_bytes": more})
}

func (h *Host) limit(controller string, settings map[string]int64) (undo func() error, err error) {
	// The name of a host, whose disk is beside it, has no underscore.
	g := &controlGroup{mount: filepath.Join(h.lab.dir, controller+"_cgroup-"+h.name)}
	// The lab's thread alone sees the mount.
	if err := h.lab.do(func() error { return g.limit(h, controller, settings) }); err != nil {
		return nil, errors.Join(fmt.Errorf("limit %s of %s: %w", controller, h.name, err), h.lab.do(g.lift))
	}
	h.lab.log.Info("host limited", "host", h.name, "controller", controller, "settings", settings)
	return func() error {
		if err := h.lab.do(g.lift); err != nil {
			return fmt.Errorf("lift limit of %s of %s: %w", controller, h.name, err)
		}
		h.lab.log.Info("limit lifted", "host", h.name, "controller", controller)
		return nil
	}, nil
}

// removeWithin is plenty for the end of a process that the kernel has killed.
const removeWithin = 10 * time.Second

// controlGroup is one of a host's processes, below that of the lab's owner, whose
// own limits go on to hold.
type controlGroup struct{ mount, parent, dir string }

func (g *controlGroup) limit(h *Host, controller string, settings map[string]int64) error {
	controllers, parent, err := ownGroup(controller)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(g.mount, 0o755); err != nil {
		return fmt.Errorf("make mount point: %w", err)
	}
	if err := unix.Mount("pgha-lab", g.mount, "cgroup", 0, controllers); err != nil {
		return fmt.Errorf("mount control groups: %w", err)
	}
	g.parent = filepath.Join(g.mount, parent)
	dir := filepath.Join(g.parent, fmt.Sprintf("pgha-lab-%d-%s", os.Getpid(), h.name))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("make control group: %w", err)
	}
	g.dir = dir
	for file, value := range settings {
		if err := os.WriteFile(filepath.Join(dir, file), strconv.AppendInt(nil, value, 10), 0); err != nil {
			return fmt.Errorf("set limit: %w", err)
		}
	}
	return move(dir, func() ([]int, error) {
		procs, err := h.Processes()
		var pids []int
		for _, p := range procs {
			if p.State != 'Z' {
				pids = append(pids, p.PID)
			}
		}
		return pids, err
	})
}

// lift undoes as much of limit as was done.
func (g *controlGroup) lift() error {
	if g.dir != "" {
		if err := g.remove(); err != nil {
			return err
		}
	}
	if g.parent != "" {
		if err := unix.Unmount(g.mount, 0); err != nil {
			return fmt.Errorf("unmount control groups: %w", err)
		}
	}
	return nil
}

// remove moves the processes out of the group, and removes it.
func (g *controlGroup) remove() error {
	for deadline := time.Now().Add(removeWithin); ; time.Sleep(pollInterval) {
		if err := move(g.parent, func() ([]int, error) { return pidsOf(g.dir) }); err != nil {
			return err
		}
		err := os.Remove(g.dir)
		if err == nil {
			return nil
		}
		// A process that is just ending is on no list any more, and still there.
		if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
			return fmt.Errorf("remove control group: %w", err)
		}
	}
}

// move puts processes into a control group, until list shows none that was not
// moved: one may just have forked.
func move(dir string, list func() ([]int, error)) error {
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

func pidsOf(dir string) ([]int, error) {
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

// ownGroup returns the controllers of the hierarchy that has this one, and this
// process's group in it.
func ownGroup(controller string) (controllers, group string, err error) {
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
	return "", "", fmt.Errorf("the %s controller is in no hierarchy of control groups, version 1", controller)
}
