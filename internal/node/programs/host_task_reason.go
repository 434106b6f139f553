package programs

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/reasons"
	"pgha/internal/model/config"
)

// Outside the sandbox, a host task is a process of its own, and systemd gives the daemon only its output. The reason of a failure
// therefore passes through a file.

func hostTaskReasonPath(p config.Paths, task string) string {
	return filepath.Join(p.Run, "pgha-host-"+task+".reason")
}

// SaveHostTaskReason leaves the reason of a host task's failure, if it has one, for the daemon. It returns failure, which may be nil.
func SaveHostTaskReason(p config.Paths, task string, failure error) error {
	reason := reasons.Of(failure)
	if reason == "" {
		return failure
	}
	if err := fsx.WriteFile(hostTaskReasonPath(p, task), []byte(reason), 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return errors.Join(failure, fmt.Errorf("save the reason of this failure: %w", err))
	}
	return failure
}

// withHostTaskReason calls run, which runs the task's process, and attaches the reason that the process has saved to its error.
func withHostTaskReason(p config.Paths, task string, run func() error) error {
	path := hostTaskReasonPath(p, task)
	_ = fsx.RemoveAll(path) // left by an earlier run, if any; a fault of this directory must not prevent the task
	failure := run()
	if failure == nil {
		return nil
	}
	// Most failures have no reason. Nor does an older binary save one, which may be installed while this daemon still runs.
	saved, _ := fsx.ReadFile(path)
	return cmp.Or(reasons.Reason(saved), api.LegacyReason(failure.Error())).Attach(failure)
}
