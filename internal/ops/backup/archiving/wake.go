package archiving

import (
	"context"
	"time"

	"pgha/internal/base/schedule"
)

// WakeJob makes the archiver retry waiting files as soon as pgBackRest has a new configuration, for example one without a lost node.
// After three failures it would otherwise sleep for a minute.
func (a *Archiver) WakeJob(configVersion func() uint64, reloadPostgres func(context.Context) error) schedule.Job {
	var handled uint64
	return schedule.Job{
		Name: "wake the archiver", Every: time.Second,
		While: func() bool { return configVersion() != handled && a.n.AdmitsWriters() },
		Run: func(ctx context.Context) error {
			version := configVersion()
			backlog, err := Backlog(a.n.Config.Postgres.DataDir)
			if err == nil && backlog.Waiting > 0 {
				err = reloadPostgres(ctx)
			}
			if err == nil {
				handled = version
			}
			return err
		},
	}
}
