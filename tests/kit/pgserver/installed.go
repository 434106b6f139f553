package pgserver

import (
	"strconv"

	"pgha/internal/base/host"
)

// Installed returns the newest PostgreSQL of this system, which pgha init chooses too. It is zero if there is none; the start of a
// server or a cluster then reports that.
func Installed() host.PG {
	installed, err := host.PostgresBinDirs()
	if err != nil || len(installed) == 0 {
		return host.PG{}
	}
	return installed[0]
}

// Major returns the major version of [Installed] as it appears in paths and package names.
func Major() string { return strconv.Itoa(Installed().Major) }
