package confine

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// init runs the shim in a process started through a Policy. It does not wait for main, because initializing etcd and the other
// packages takes longer than most confined commands run.
func init() {
	if len(os.Args) > 0 && os.Args[0] == shimName {
		fmt.Fprintln(os.Stderr, "pgha: "+runShim(os.Args[1:]).Error())
		os.Exit(FailedExit)
	}
}

// outcome is the message written to ReportFD.
type outcome struct {
	State State  `json:"state"`
	Error string `json:"error,omitempty"`
}

func runShim(args []string) error {
	if len(args) < 2 {
		return errors.New("confine: there is no program to start")
	}
	var p Policy
	if err := json.Unmarshal([]byte(args[0]), &p); err != nil {
		return fmt.Errorf("confine: read policy: %w", err)
	}
	path, argv := args[1], args[1:]
	if p.Report {
		unix.CloseOnExec(ReportFD)
	}
	// Some restrictions are per thread and must be set on the thread that calls exec.
	runtime.LockOSThread()
	state, err := apply(p)
	if err != nil {
		err = fmt.Errorf("confine %s: %w", path, err)
		p.sendReport(outcome{Error: err.Error()})
		return err
	}
	p.sendReport(outcome{State: state})
	err = fmt.Errorf("execute %s: %w", path, syscall.Exec(path, argv, os.Environ()))
	p.sendReport(outcome{Error: err.Error()})
	return err
}

// sendReport writes o as one line. Errors are ignored, because the program must outlive its parent.
func (p Policy) sendReport(o outcome) {
	if !p.Report {
		return
	}
	if text, err := json.Marshal(o); err == nil {
		_ = unix.Sendmsg(ReportFD, append(text, '\n'), nil, nil, unix.MSG_NOSIGNAL)
	}
}

// layer is one restriction. apply returns an unsupportedError if the kernel lacks it.
type layer struct {
	name  string
	apply func(Policy) error
}

// unsupportedError explains why a layer is skipped.
type unsupportedError struct{ reason string }

func (e unsupportedError) Error() string { return e.reason }

// layers are ordered so that none drops a privilege that a later layer needs.
var layers = []layer{
	{"umask", func(Policy) error { unix.Umask(0o077); return nil }},
	{"no core dumps", func(Policy) error {
		return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
	}},
	{"bounding set", dropBoundingSet},
	{"user", switchUser},
	{"capabilities", dropCapabilities},
	{"no new privileges", func(Policy) error { return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }},
	{"landlock", restrictFiles},
	{"seccomp", loadFilter},
}

func apply(p Policy) (State, error) {
	var s State
	for _, l := range layers {
		if l.name == "landlock" && len(p.Read)+len(p.Write) == 0 || l.name == "user" && p.User == nil {
			continue
		}
		err := l.apply(p)
		var missing unsupportedError
		switch {
		case errors.As(err, &missing):
			s.Missing = append(s.Missing, l.name+": "+missing.reason)
		case err != nil:
			return s, fmt.Errorf("set %s: %w", l.name, err)
		default:
			s.Layers = append(s.Layers, l.name)
		}
	}
	s.updateLevel()
	return s, nil
}

// dropBoundingSet empties the capability bounding set. Skipping it for lack of permission is safe, because no_new_privs prevents
// gaining its capabilities.
func dropBoundingSet(Policy) error {
	for c := uintptr(0); ; c++ {
		present, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, c, 0, 0, 0)
		if errors.Is(err, unix.EINVAL) {
			return nil // past the last capability
		}
		if err != nil {
			return err
		}
		if present == 0 {
			continue
		}
		err = unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0)
		if errors.Is(err, unix.EPERM) {
			return unsupportedError{"this process lacks the required capability (CAP_SETPCAP)"}
		}
		if err != nil {
			return err
		}
	}
}

func switchUser(p Policy) error {
	groups := make([]int, len(p.User.Groups))
	for i, g := range p.User.Groups {
		groups[i] = int(g)
	}
	uid, gid := int(p.User.UID), int(p.User.GID)
	if err := syscall.Setgroups(groups); err != nil {
		return fmt.Errorf("set groups: %w", err)
	}
	if err := syscall.Setresgid(gid, gid, gid); err != nil {
		return fmt.Errorf("set group: %w", err)
	}
	if err := syscall.Setresuid(uid, uid, uid); err != nil {
		return fmt.Errorf("set user: %w", err)
	}
	return nil
}

func dropCapabilities(Policy) error {
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return err
	}
	var none [2]unix.CapUserData
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
}
