package ops

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

const (
	// programPatience is the total time for which a program may be down after its exits. The pause after a single exit is below a second.
	programPatience = 10 * time.Second
	// postgresPatience is longer, because Patroni repairs some failed starts in its next cycles.
	postgresPatience = time.Minute
	// maxSampleWeight keeps a slow status from counting a short failure as a long one.
	maxSampleWeight = copyWatchInterval + 500*time.Millisecond
)

// ErrKeepsFailing means that waiting for a program of a node is futile. The daemon itself never stops trying.
var ErrKeepsFailing = errors.New("a program keeps failing")

// ExitWatch tells a program that keeps exiting from one that exited once or starts slowly, for a command that waits for a node.
// The zero value is ready for use.
type ExitWatch struct {
	// DatabaseOnly ignores the programs that a copy of the data does not need.
	DatabaseOnly bool

	program, postgres downTime
}

// Observe returns an error with the cause and the node's next step, once the statuses have shown a failure for long enough.
func (w *ExitWatch) Observe(s api.Status, name string, now time.Time) error {
	failed := s.Conditions.On(name).With(api.CodeProcessFailing, api.CodeProcessStart, api.CodePortTaken)
	failed = slices.DeleteFunc(failed, func(c api.Condition) bool {
		isFailedAdoption := c.Code == api.CodeProcessStart && c.Command == "" // it ends with the program's next start
		return isFailedAdoption || w.DatabaseOnly && c.Subject != "patroni"
	})
	if w.program.add(len(failed) > 0, now) >= programPatience {
		return keepsFailing(s, name, failed[0].Message, failed[0].Remedy)
	}
	i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool {
		return m.Name == name && m.State == patroni.StartFailed && m.StartFailure != ""
	})
	if w.postgres.add(i >= 0, now) >= postgresPatience {
		return keepsFailing(s, name, "PostgreSQL does not start: "+s.Members[i].StartFailure, "pgha logs postgres")
	}
	return nil
}

// keepsFailing prefers the next step of status to the failure's own advice, because that step knows the faults of the host.
func keepsFailing(s api.Status, name, cause, advice string) error {
	for _, step := range s.Next.On(name) {
		if step.Action == api.StepRepairHost && step.Command != "" {
			advice = step.Text
			break
		}
	}
	return fmt.Errorf("%w on %s: %s\nThe node keeps trying. Next step: %s", ErrKeepsFailing, name, cause, advice)
}

// downTime adds up the time for which a recurring failure is visible.
type downTime struct {
	total    time.Duration
	lastSeen time.Time
	wasDown  bool // at the previous observation
}

// add returns the total while the failure is visible, and otherwise 0. A minute without the failure starts the count again.
func (d *downTime) add(isDown bool, now time.Time) time.Duration {
	wasDown := d.wasDown
	d.wasDown = isDown
	if !isDown {
		return 0
	}
	switch gap := now.Sub(d.lastSeen); {
	case gap > time.Minute:
		d.total = 0
	case wasDown:
		d.total += min(gap, maxSampleWeight)
	}
	d.lastSeen = now
	return d.total
}
