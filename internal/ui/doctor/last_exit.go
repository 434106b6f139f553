package doctor

import (
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
)

// lastExit is the error with which the daemon has exited. It is not taken from the log, whose disk may be the cause, and whose last
// error may be about something else.
type lastExit struct {
	At      time.Time `json:"at"`
	Cause   string    `json:"cause"`
	Command string    `json:"command,omitempty"`
}

// lastExitPath is in memory, so a reboot forgets the error.
func lastExitPath(p config.Paths) string { return filepath.Join(p.Run, "last-exit.json") }

// RecordExit keeps the fatal error of pgha's unit for [DiagnoseDaemon]. It is best effort: the journal has the error too.
func RecordExit(p config.Paths, failure error) {
	exit := lastExit{At: time.Now()}
	exit.Cause, exit.Command = remedy.Split(failure)
	_ = fsx.WriteJSON(lastExitPath(p), exit, 0o600)
}

// ForgetExit deletes the record of [RecordExit], if there is one.
func ForgetExit(p config.Paths) { _ = os.Remove(lastExitPath(p)) }

// readLastExit returns the zero value if the node that was created at since has no record.
func readLastExit(p config.Paths, since time.Time) lastExit {
	var exit lastExit
	if err := fsx.ReadJSON(lastExitPath(p), &exit); err != nil || exit.At.Before(since) {
		return lastExit{}
	}
	return exit
}
