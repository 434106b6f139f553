package lifetime

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// The kinds of disturbance.
const (
	clockAhead  action = "clock ahead"
	clockBehind action = "clock behind"
	zoneChange  action = "change of the time zone"
	diskSpike   action = "spike of temporary files"
)

var (
	disturbanceKinds = []action{clockAhead, clockBehind, zoneChange, diskSpike}
	// The primary is listed twice, because its clock dates the commits.
	disturbedRoles = []string{"primary", "primary", "replica", "witness"}
	zones          = []string{"America/Los_Angeles", "Pacific/Kiritimati", "Asia/Kathmandu", "UTC"}
)

// disturbance is a fault of a host's environment that must cost neither a commit nor a backup.
type disturbance struct {
	action action // "" for none
	role   string // of the host whose clock is stepped
	zone   string
	// severe steps a clock by more than the retention period, or lets a spike nearly fill the disk.
	severe bool
}

func (d disturbance) offset() time.Duration {
	size := 7 * time.Hour // longer than any run, so that no time of the run occurs twice
	if d.severe {
		size = 20 * 24 * time.Hour
	}
	if d.action == clockBehind {
		return -size
	}
	return size
}

func (d disturbance) String() string {
	switch {
	case d.action == zoneChange:
		return fmt.Sprintf("%s to %s", d.action, d.zone)
	case d.action != diskSpike:
		return fmt.Sprintf("the %s's %s by %s", d.role, d.action, d.offset().Abs())
	case d.severe:
		return "severe " + string(d.action)
	}
	return string(d.action)
}

// addDisturbances disturbs every second step on average.
func addDisturbances(random *rand.Rand, steps []step) {
	for i := 1; i < len(steps); i++ {
		d := disturbance{
			action: choose(random, disturbanceKinds),
			role:   choose(random, disturbedRoles),
			zone:   choose(random, zones),
			severe: random.IntN(2) == 0,
		}
		// A spike needs a disk so full that pgha may delete the data for an undo.
		isPossible := d.action != diskSpike || !canUndo(steps[:i])
		if random.IntN(2) == 0 && isPossible {
			steps[i].disturbance = d
		}
	}
}

func choose[T any](random *rand.Rand, values []T) T { return values[random.IntN(len(values))] }
