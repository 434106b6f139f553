package supervisor

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/run"
	"pgha/supervisor/confine"
)

// State is the lifecycle state of a supervised process.
type State int

// The states. Stopped is the zero value.
const (
	Stopped    State = iota // not supervised and, unless detached, not running
	Waiting                 // not started yet; see Status.Reason
	Starting                // being prepared or started
	Running                 // running; see also Status.Health
	BackingOff              // exited; restarts after a short delay
	Stopping                // asked to exit
	Failed                  // failed too often, or the exit forbids a restart
)

var stateNames = [...]string{"stopped", "waiting", "starting", "running", "backing off", "stopping", "failed"}

// String returns the state in lower-case words.
func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		return fmt.Sprintf("state(%d)", int(s))
	}
	return stateNames[s]
}

// MarshalText encodes the state as its name.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText decodes a name made by MarshalText.
func (s *State) UnmarshalText(text []byte) error {
	for i, name := range stateNames {
		if name == string(text) {
			*s = State(i)
			return nil
		}
	}
	return fmt.Errorf("decode process state: unknown name %q", text)
}

// Status is a snapshot of a supervised process.
type Status struct {
	Name      string       `json:"name"`
	State     State        `json:"state"`
	Reason    string       `json:"reason,omitempty"` // why it is in State
	Since     time.Time    `json:"since"`            // when it entered State
	PID       int          `json:"pid,omitempty"`    // 0 when nothing runs
	Adopted   bool         `json:"adopted,omitempty"`
	StartedAt time.Time    `json:"started_at,omitzero"` // start of the running child
	Restarts  int          `json:"restarts"`            // starts after the first, by this supervisor
	LastExit  *ExitStatus  `json:"last_exit,omitempty"`
	LastLog   []string     `json:"last_log,omitempty"` // last lines of output
	Health    HealthStatus `json:"health,omitzero"`
	// Confinement is the running child's sandbox state; nil if there is no child or the state is unreadable.
	Confinement *confine.State `json:"confinement,omitempty"`
}

// HealthStatus is the result of the last health check of the running child.
type HealthStatus struct {
	Err     string    `json:"err,omitempty"`    // empty when healthy
	Since   time.Time `json:"since,omitzero"`   // when it became healthy or unhealthy
	Checked time.Time `json:"checked,omitzero"` // zero until the first check
}

// Event is one change of state.
type Event struct {
	At     time.Time `json:"at"`
	Name   string    `json:"name"`
	From   State     `json:"from"`
	To     State     `json:"to"`
	Reason string    `json:"reason,omitempty"`
}

// ExitStatus describes how a child exited.
type ExitStatus struct {
	// Known is false for an adopted process with another parent, for which the kernel reports only that it exited.
	Known   bool           `json:"known"`
	Code    int            `json:"code"`             // exit code, -1 when Signal is set or Known is false
	Signal  syscall.Signal `json:"signal,omitempty"` // terminating signal, or 0
	Core    bool           `json:"core,omitempty"`   // it dumped core
	PID     int            `json:"pid"`
	At      time.Time      `json:"at"`
	Ran     time.Duration  `json:"ran"`                // from start to exit
	LastLog []string       `json:"last_log,omitempty"` // its last lines of output
}

// String describes the exit and quotes the last lines of output that may name its cause.
func (e ExitStatus) String() string {
	if output := run.Excerpt(strings.Join(e.LastLog, "\n")); output != "" {
		return e.ending() + "; last output: " + output
	}
	return e.ending()
}

func (e ExitStatus) ending() string {
	switch {
	case !e.Known:
		return "exited, exit status unknown (adopted process)"
	case e.Signal == 0:
		return fmt.Sprintf("exit code %d", e.Code)
	case e.Core:
		return "killed by " + unix.SignalName(e.Signal) + " (core dumped)"
	}
	return "killed by " + unix.SignalName(e.Signal)
}
