package systemd

import (
	"context"

	"github.com/coreos/go-systemd/v22/dbus"
)

// StopReason is the reason that the daemon was told to stop.
type StopReason int

const (
	// Unknown means that systemd was not queried, was unreachable, or did not cause the stop.
	Unknown StopReason = iota
	// StopUnit means that only the unit is being stopped.
	StopUnit
	// RestartUnit means that the unit is being restarted.
	RestartUnit
	// Shutdown means that the system is shutting down and will kill all remaining processes.
	Shutdown
)

// String implements fmt.Stringer.
func (r StopReason) String() string {
	switch r {
	case StopUnit:
		return "stop"
	case RestartUnit:
		return "restart"
	case Shutdown:
		return "shutdown"
	default:
		return "unknown"
	}
}

// WhyStopping asks systemd why the daemon received SIGTERM. Call it before the daemon exits, because the reason comes from the
// job that waits for the exit. It returns Unknown if systemd is absent or does not respond before ctx is done.
func WhyStopping(ctx context.Context) StopReason {
	reason := Unknown
	err := withConn(ctx, func(conn *dbus.Conn) error {
		state, err := conn.SystemStateContext(ctx)
		if err != nil {
			return err
		}
		system, _ := state.Value.Value().(string)
		jobs, err := conn.ListJobsContext(ctx)
		if err != nil && system != "stopping" {
			return err
		}
		reason = decideStop(system, jobs)
		return nil
	})
	if err != nil {
		return Unknown
	}
	return reason
}

// decideStop derives the reason from the system state and the queued jobs.
func decideStop(system string, jobs []dbus.JobStatus) StopReason {
	// Check the system state first: a shutdown queues a stop job for every unit.
	if system == "stopping" {
		return Shutdown
	}
	for _, j := range jobs {
		if j.Unit != UnitName {
			continue
		}
		switch j.JobType {
		case "restart", "try-restart":
			return RestartUnit
		case "stop":
			return StopUnit
		}
	}
	return Unknown
}
