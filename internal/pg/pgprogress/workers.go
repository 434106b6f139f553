package pgprogress

import (
	"path/filepath"
	"regexp"
	"slices"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/procstat"
	"pgha/internal/base/wal"
)

// workers are the processes that do one kind of work.
type workers struct {
	kind      Kind
	mainPID   int
	replayPID int // reads the WAL of a recovery
	pids      []int
	mayRest   bool // the processes also exist while there is no such work
}

// roleCache holds the role of each child of the postmaster, so that a sample reads only the titles of new sessions.
type roleCache map[int]string

const otherRole = "other"

var titlePattern = regexp.MustCompile(`^postgres: (?:\S+: )?(?:(checkpointer|startup|walreceiver|logger)(?:$| +(?:recovering|waiting|performing|streaming|idle|restarting)\b))?`)

// findWorkers also returns the replay of a running standby that does not stream, which goes on beside its restartpoints.
func (c *roleCache) findWorkers(dataDir string, patroniPID int) (server, replay workers) {
	file, err := pgdata.ReadPIDFile(dataDir)
	if err != nil {
		return findTransfer(patroniPID), replay
	}
	pid := max(file.PID, -file.PID)
	if isServer, _ := pgdata.HasCwd(pid, dataDir); !isServer { // the file has outlived a crash
		return findTransfer(patroniPID), replay
	}
	if file.PID < 0 { // single-user mode
		return workers{kind: Recovery, mainPID: pid, replayPID: pid, pids: []int{pid}}, replay
	}
	children := c.groupChildren(pid)
	startup, checkpointer := children["startup"], children["checkpointer"]
	switch {
	case file.Stopping:
		return workers{kind: Shutdown, mainPID: pid, pids: slices.Concat(startup, checkpointer, children[otherRole])}, replay
	case len(startup) > 0 && !file.Ready:
		return workers{kind: Recovery, mainPID: pid, replayPID: startup[0], pids: slices.Concat(startup, checkpointer)}, replay
	case len(startup) > 0 && len(children["walreceiver"]) == 0:
		replay = workers{kind: Recovery, mainPID: pid, replayPID: startup[0], pids: startup, mayRest: true}
	}
	return workers{kind: Checkpoint, mainPID: pid, pids: checkpointer, mayRest: true}, replay
}

// groupChildren returns the children of a postmaster by role.
func (c *roleCache) groupChildren(postmasterPID int) map[string][]int {
	children, _ := procstat.Children(postmasterPID) // it may have exited
	current, groups := roleCache{}, map[string][]int{}
	for _, pid := range children {
		current[pid] = (*c)[pid]
		if current[pid] == "" {
			current[pid] = parseRole(procstat.Title(pid))
		}
		groups[current[pid]] = append(groups[current[pid]], pid)
	}
	*c = current
	return groups
}

// parseRole returns "" for a process that has not set its title yet.
func parseRole(title string) string {
	match := titlePattern.FindStringSubmatch(title)
	switch {
	case match == nil:
		return ""
	case match[1] == "":
		return otherRole
	}
	return match[1]
}

func findTransfer(patroniPID int) workers {
	if patroniPID == 0 {
		return workers{}
	}
	for _, pid := range procstat.Tree(patroniPID) {
		switch filepath.Base(procstat.Title(pid)) {
		case "pg_waldump": // reads the WAL before a crash recovery
			return workers{kind: Recovery, mainPID: pid, replayPID: pid, pids: []int{pid}}
		case "pg_basebackup", "pg_rewind":
			return workers{kind: Transfer, mainPID: pid, pids: []int{pid}} // its child streams WAL even while the copy hangs
		}
	}
	return workers{}
}

// openSegment returns the name of the WAL segment that a process has open, or "". A server in single-user mode has no title to tell.
func openSegment(pid int) string {
	if pid == 0 {
		return ""
	}
	open, _ := procstat.Descriptors(pid) // it may have exited
	for _, descriptor := range open {
		if name := filepath.Base(descriptor.Target); wal.IsSegmentName(name) {
			return name
		}
	}
	return ""
}
