package procstat

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Activity shows, in comparison with an earlier one, whether a process does any work.
type Activity struct {
	State  byte   // see Stat
	Bytes  uint64 // read and written, also by exited children; send and recv do not count
	Sleeps uint64 // voluntary context switches

	Written uint64 // the part of Bytes that was written
	Fetched uint64 // bytes read from a disk
}

// ReadActivity returns the Activity of a process.
func ReadActivity(pid int) (Activity, error) {
	var a Activity
	var io []byte
	err := Inspect(pid, func() (err error) {
		io, err = os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		return err
	})
	if err != nil {
		return a, err
	}
	var read, calls uint64
	const format = "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d\nread_bytes: %d"
	if _, err := fmt.Sscanf(string(io), format, &read, &a.Written, &calls, &calls, &a.Fetched); err != nil {
		return a, fmt.Errorf("read I/O counters of process %d: %w", pid, err)
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return a, err
	}
	_, sleeps, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
	if _, err := fmt.Sscan(sleeps, &a.Sleeps); err != nil {
		return a, fmt.Errorf("read context switches of process %d: %w", pid, err)
	}
	stat, err := Read(pid)
	a.State, a.Bytes = stat.State, read+a.Written
	return a, err
}

// Children lists the children of a single-threaded process.
func Children(pid int) ([]int, error) {
	list, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid))
	if err != nil {
		return nil, fmt.Errorf("list children of process %d: %w", pid, err)
	}
	var children []int
	for field := range strings.FieldsSeq(string(list)) {
		child, err := strconv.Atoi(field)
		if err != nil {
			return nil, fmt.Errorf("list children of process %d: %w", pid, err)
		}
		children = append(children, child)
	}
	return children, nil
}
