package procstat

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// minWorkBytes is one page of PostgreSQL. A process that only wakes up or logs a line moves fewer bytes.
const minWorkBytes = 8192

// AdvancedSince reports whether the process has moved data, or the disk has answered it, since an earlier sample.
func (a Activity) AdvancedSince(before Activity) bool {
	movedData := a.Bytes >= before.Bytes+minWorkBytes
	diskAnswered := a.State == 'D' && a.Sleeps != before.Sleeps // fsync and unlink move no bytes
	return movedData || diskAnswered
}

// Meter follows the work of a changing set of processes. The zero value is ready for use.
type Meter struct {
	// IgnoresCachedReads suits a process that reads the same pages again while it waits.
	IgnoresCachedReads bool

	last map[int]Activity
}

// Work is what processes did between two samples.
type Work struct {
	Advanced     bool
	WaitsForDisk bool
	Written      uint64 // bytes
}

// Sample compares the processes with the previous call. A new process counts from its second sample, so a crash loop is no work.
func (m *Meter) Sample(pids []int) (work Work) {
	current := make(map[int]Activity, len(pids))
	for _, pid := range pids {
		activity, err := ReadActivity(pid)
		if err != nil {
			continue // it has exited
		}
		if m.IgnoresCachedReads {
			activity.Bytes = activity.Written + activity.Fetched
		}
		current[pid] = activity
		work.WaitsForDisk = work.WaitsForDisk || activity.State == 'D'
		if before, isKnown := m.last[pid]; isKnown && activity.Written >= before.Written {
			work.Advanced = work.Advanced || activity.AdvancedSince(before)
			work.Written += activity.Written - before.Written
		}
	}
	m.last = current
	return work
}

// Tree lists a process and the descendants of all its threads.
func Tree(pid int) []int {
	tree := []int{pid}
	for _, child := range childrenOfThreads(pid) {
		tree = append(tree, Tree(child)...)
	}
	return tree
}

func childrenOfThreads(pid int) (children []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have exited
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}

// Title returns the first argument of a process, which PostgreSQL overwrites with its activity, or "" if the process has exited.
func Title(pid int) string {
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	title, _, _ := strings.Cut(string(args), "\x00")
	return strings.TrimRight(title, " ")
}
