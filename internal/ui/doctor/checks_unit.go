package doctor

import (
	"fmt"

	"pgha/internal/base/remedy"
	"pgha/systemd"
)

// restartThreshold is the number of automatic restarts that causes a warning.
const restartThreshold = 3

func decideUnit(u Unit) verdict {
	switch {
	case u.None:
		return verdict{} // not managed by systemd
	case u.State.Lost != "":
		return critical(fmt.Sprintf("pgha cannot start again: its unit runs %s, which %s", u.State.Program, u.State.Lost),
			remedy.Fix).onNode()
	case len(u.State.Damage) > 0:
		return warn("pgha's units may not start at boot: "+joinTruncated(u.State.Damage), remedy.Fix).onNode()
	case u.State.FirewallDropIn != "":
		return warn(fmt.Sprintf("%s fails, and the drop-in %s changes it", systemd.FirewallUnitName, u.State.FirewallDropIn),
			remedy.Fix).onNode()
	case u.State.UnitFileState != "enabled":
		return warn("pgha does not start at boot: its unit is "+u.State.UnitFileState, "systemctl enable pgha").onNode()
	case u.State.Restarts >= restartThreshold:
		return warn(fmt.Sprintf("systemd had to restart pgha %d times since it was started by hand", u.State.Restarts),
			"journalctl -u pgha").onNode()
	}
	return verdict{}
}
