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

// In a process that Policy has started, init confines that and executes the program. It is
// not left to main: by then etcd and all else have set themselves up, which takes longer
// than most of what is started this way.
func init() {
	if len(os.Args) > 0 && os.Args[0] == shimName {
		fmt.Fprintln(os.Stderr, "pgha: "+run(os.Args[1:]).Error())
		os.Exit(FailedExit)
	}
}

// outcome is what is told on ReportFD.
type outcome struct {
	State State  `json:"state"`
	Error string `json:"error,omitempty"`
}

func run(args []string) error {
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
	// Some of it belongs to the thread, and the one that executes is what counts.
	runtime.LockOSThread()
	state, err := apply(p)
	if err != nil {
		err = fmt.Errorf("confine %s: %w", path, err)
		p.tell(outcome{Error: err.Error()})
		return err
	}
	p.tell(outcome{State: state})
	err = fmt.Errorf("execute %s: %w", path, syscall.Exec(path, argv, os.Environ()))
	p.tell(outcome{Error: err.Error()})
	return err
}

// tell reports an outcome, one a line. That nobody listens any more is no reason
// not to go on: the program outlives who started it.
func (p Policy) tell(o outcome) {
	if !p.Report {
		return
	}
	if text, err := json.Marshal(o); err == nil {
		_ = unix.Sendmsg(ReportFD, append(text, '\n'), nil, nil, unix.MSG_NOSIGNAL)
	}
}

// layer is one thing that is taken away. It fails with errMissing where the
// kernel does not have it.
type layer struct {
	name  string
	apply func(Policy) error
}

// errMissing says why a layer is left out.
type errMissing struct{ why string }

func (e errMissing) Error() string { return e.why }

// layers are in the order in which each leaves what the next needs.
var layers = []layer{
	{"umask", func(Policy) error { unix.Umask(0o077); return nil }},
	{"no core dumps", func(Policy) error {
		return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
	}},
	{"bounding set", dropBounding},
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
		var missing errMissing
		switch {
		case errors.As(err, &missing):
			s.Missing = append(s.Missing, l.name+": "+missing.why)
		case err != nil:
			return s, fmt.Errorf("set %s: %w", l.name, err)
		default:
			s.Layers = append(s.Layers, l.name)
		}
	}
	s.sum()
	return s, nil
}

// dropBounding empties the bounding set. Without the right to do so it stays:
// with no new privileges there is no way to get at what is in it.
func dropBounding(Policy) error {
	for c := uintptr(0); ; c++ {
		in, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, c, 0, 0, 0)
		if errors.Is(err, unix.EINVAL) {
			return nil // past the last
		}
		if err != nil {
			return err
		}
		if in == 0 {
			continue
		}
		err = unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0)
		if errors.Is(err, unix.EPERM) {
			return errMissing{"this process may not change it (CAP_SETPCAP)"}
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
