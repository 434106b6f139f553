package supervisor

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/procstat"
	"pgha/supervisor/confine"
)

// pidFile identifies a running child, in Spec.RunDir.
type pidFile struct {
	PID       int      `json:"pid"`
	Start     uint64   `json:"start_time_ticks"`
	BootID    string   `json:"boot_id"`
	Marker    string   `json:"marker"`
	ArgvHash  string   `json:"argv_hash"` // of the specification it was started with
	Argv      []string `json:"argv"`      // as /proc showed it after the start
	StartedAt string   `json:"started_at"`
	// Confinement is the sandbox state at startup. It is absent if the child is unconfined or was started by an older version.
	Confinement *confine.State `json:"confinement,omitempty"`
}

func writePIDFile(s Spec, c *child) error {
	boot, err := readBootID()
	if err != nil {
		return err
	}
	hash, err := s.hash()
	if err != nil {
		return err
	}
	argv, err := readCmdline(c.pid)
	if err != nil {
		return err
	}
	return fsx.WriteJSON(s.file(".pid"), pidFile{
		PID: c.pid, Start: c.start, BootID: boot, Marker: s.Marker, ArgvHash: hash, Argv: argv,
		StartedAt: c.startedAt.UTC().Format(time.RFC3339), Confinement: c.confined,
	}, 0o644)
}

// Lookup returns the PID in name's PID file in runDir, or 0 if that process is not running. It needs no supervisor.
func Lookup(runDir, name string) (pid int, err error) {
	var pf pidFile
	if err := fsx.ReadJSON(filepath.Join(runDir, name+".pid"), &pf); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return 0, nil
		}
		return 0, err
	}
	boot, err := readBootID()
	if err != nil {
		return 0, err
	}
	st, err := procstat.Read(pf.PID)
	if err != nil || pf.BootID != boot || st.Started != pf.Start || st.State == 'Z' {
		return 0, nil
	}
	return pf.PID, nil
}

// action is the decision on a possible leftover.
type action int

const (
	actIgnore  action = iota // not ours, or gone: leave it alone
	actAdopt                 // ours and matches the Spec: supervise it
	actReplace               // ours but differs from the Spec: terminate it, then start
	actRefuse                // ownership is unclear: start nothing
)

// observation describes a possible leftover.
type observation struct {
	recorded           bool // the pid file names it; otherwise the scan found it
	alive              bool
	sameBoot           bool // recorded only: boot id
	sameStart          bool // recorded only: start time
	sameHash           bool // recorded only: specification
	marker             markerState
	sameArgv           bool
	sameProgram        bool
	sameUser           bool
	leader, descendant bool // session leader; descendant of another candidate
}

// decideLeftover returns the action for a process and the reason. Descendants inherit the marker, so the marker alone does not
// identify a process without a PID file.
func decideLeftover(o observation) (action, string) {
	switch {
	case o.recorded && !o.sameBoot:
		return actIgnore, "the pid file is from an earlier boot"
	case !o.alive:
		return actIgnore, "the process has exited"
	case o.recorded && !o.sameStart:
		return actIgnore, "the pid now belongs to another process"
	case o.recorded && o.marker == markerAbsent:
		return actIgnore, "the process lacks this supervisor's marker"
	case o.recorded && o.marker == markerOther:
		return actRefuse, "the process has a different marker"
	case o.recorded && !o.sameHash:
		return actReplace, "the process was started with a different configuration"
	case o.recorded && !o.sameArgv:
		return actReplace, "the process has a different command line"
	case o.recorded:
		return actAdopt, "recorded in the pid file"
	case !o.leader || o.descendant:
		return actIgnore, "the process was started by another process with the same marker"
	case o.marker == markerUnreadable && o.sameArgv && o.sameUser:
		return actAdopt, "found by its command line"
	case o.marker != markerSame:
		return actIgnore, "the process lacks this supervisor's marker"
	case !o.sameProgram:
		return actIgnore, "the process is a different binary, started by a supervised process"
	case !o.sameArgv:
		return actReplace, "the process has a different command line"
	case !o.sameUser:
		return actReplace, "the process runs as another user"
	default:
		return actAdopt, "found by its marker"
	}
}

// maxProgramPosition is the number of arguments that an interpreter may put before the script's path, plus one.
const maxProgramPosition = 4

// sameArgv reports whether a command line from /proc matches s or starts with recorded. Extra arguments are allowed, because
// HAProxy adds some when it re-executes itself for a reload: it puts them before the original ones.
func sameArgv(cmdline, recorded []string, s Spec) bool {
	if len(recorded) > 0 && hasPrefix(cmdline, recorded) {
		return true
	}
	for i := range min(len(cmdline), maxProgramPosition) {
		args := cmdline[i+1:]
		if cmdline[i] == s.Path && (hasPrefix(args, s.Args) || hasSuffix(args, s.Args)) {
			return true
		}
	}
	return false
}

func sameProgram(cmdline []string, path string) bool {
	return slices.ContainsFunc(cmdline[:min(len(cmdline), maxProgramPosition)], func(a string) bool {
		return filepath.Base(a) == filepath.Base(path)
	})
}

func hasPrefix(s, prefix []string) bool {
	return len(s) >= len(prefix) && slices.Equal(s[:len(prefix)], prefix)
}

func hasSuffix(s, suffix []string) bool {
	return len(s) >= len(suffix) && slices.Equal(s[len(s)-len(suffix):], suffix)
}

// leftover is a process found by findLeftovers, with the decision about it.
type leftover struct {
	*child
	action   action
	reason   string
	recorded bool
}

// findLeftovers returns the processes to adopt or replace, from the PID file if it is valid and otherwise from a scan of /proc.
// The caller must release them.
func findLeftovers(s Spec, log *slog.Logger) ([]leftover, error) {
	found, err := recordedLeftover(s, log)
	if err != nil || found != nil {
		return found, err
	}
	return scanLeftovers(s)
}

func recordedLeftover(s Spec, log *slog.Logger) ([]leftover, error) {
	var pf pidFile
	if err := fsx.ReadJSON(s.file(".pid"), &pf); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("pid file is unusable, looking for the process by its marker", "err", err)
		}
		return nil, nil
	}
	boot, err := readBootID()
	if err != nil {
		return nil, err
	}
	hash, err := s.hash()
	if err != nil {
		return nil, err
	}
	o := observation{recorded: true, sameBoot: pf.BootID == boot, sameHash: pf.ArgvHash == hash}
	c, err := openPID(pf.PID)
	if isNoSuchProcess(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	other := inspectProcess(c, s, pf.Argv, &o)
	if o.marker == markerUnreadable && pf.Marker != s.Marker {
		o.marker, other = markerOther, pf.Marker
	}
	o.sameStart = c.start == pf.Start
	if o.sameBoot && o.sameStart && !o.alive {
		// After a re-exec of the supervisor it is still our child and must be reaped.
		var st ExitStatus
		_ = c.control(func(fd int) error { reap(fd, &st); return nil })
	}
	act, reason := decideLeftover(o)
	if act == actIgnore || act == actRefuse {
		c.release()
	}
	switch act {
	case actIgnore:
		log.Info("the pid file is stale", "pid", pf.PID, "reason", reason)
		return nil, nil
	case actRefuse:
		return nil, fmt.Errorf("process %d, recorded in %s, belongs to %q and not to %q: stop it first",
			pf.PID, s.file(".pid"), other, s.Marker)
	}
	c.confined = pf.Confinement
	return []leftover{{c, act, reason, true}}, nil
}

// isNoSuchProcess reports whether an error from openPID proves that the process does not exist. Other errors, such as running out
// of descriptors, do not.
func isNoSuchProcess(err error) bool {
	return errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT)
}

// inspectProcess fills in o from /proc and returns the marker of c.
func inspectProcess(c *child, s Spec, recorded []string, o *observation) (marker string) {
	st, err := c.identify()
	o.marker, marker = readMarker(c.pid, s.Marker)
	cmdline, cerr := readCmdline(c.pid)
	uid, uerr := readUID(c.pid)
	want := uint32(os.Geteuid())
	if s.User != nil {
		want = s.User.UID
	}
	o.leader = st.Session == c.pid
	o.sameArgv = sameArgv(cmdline, recorded, s)
	o.sameProgram = sameProgram(cmdline, s.Path)
	o.sameUser = uid == want
	// Last: it proves that all of the above was about this process.
	o.alive = err == nil && cerr == nil && uerr == nil && st.State != 'Z' && c.isAlive()
	return marker
}

// scanLeftovers finds children without a PID file, left by a crash between the fork and writing the file, or by the loss of the
// run directory.
func scanLeftovers(s Spec) ([]leftover, error) {
	pids, err := allPIDs()
	if err != nil {
		return nil, err
	}
	type candidate struct {
		c *child
		o observation
	}
	candidates := map[int]candidate{}
	for _, pid := range pids {
		if mark, _ := readMarker(pid, s.Marker); mark != markerSame && mark != markerUnreadable || pid == os.Getpid() {
			continue
		}
		c, err := openPID(pid)
		if isNoSuchProcess(err) {
			continue
		}
		if err != nil {
			for _, cand := range candidates {
				cand.c.release()
			}
			return nil, err
		}
		var o observation
		inspectProcess(c, s, nil, &o)
		if act, _ := decideLeftover(o); act == actIgnore {
			c.release()
			continue
		}
		candidates[pid] = candidate{c, o}
	}
	var found []leftover
	for pid, cand := range candidates {
		cand.o.descendant = hasAncestor(pid, func(p int) bool { _, ok := candidates[p]; return ok })
		act, reason := decideLeftover(cand.o)
		if act == actIgnore {
			cand.c.release()
			continue
		}
		found = append(found, leftover{cand.c, act, reason, false})
	}
	if len(found) > 1 {
		// There is no way to tell which process to adopt.
		for i := range found {
			found[i].action, found[i].reason = actReplace, "more than one matching process is running"
		}
	}
	return found, nil
}

// hasAncestor reports whether an ancestor of pid satisfies match.
func hasAncestor(pid int, match func(int) bool) bool {
	for range 64 {
		st, err := procstat.Read(pid)
		if err != nil || st.Parent <= 1 {
			return false
		}
		if pid = st.Parent; match(pid) {
			return true
		}
	}
	return false
}
