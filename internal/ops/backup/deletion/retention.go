package deletion

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// Expiry is the result of [Deleter.ApplyRetention].
type Expiry struct {
	Listed, Remaining []pgbackrest.Backup // before and after the deletion
	Failure           error               // why expired backups are still there
}

// ApplyRetention deletes the expired backups of a repository. An error means that the backups could not be listed.
func (del *Deleter) ApplyRetention(ctx context.Context, engine repository.Engine, repo int) (Expiry, error) {
	del.deleteMu.Lock()
	defer del.deleteMu.Unlock()
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return Expiry{}, err
	}
	remaining, failure := del.expire(ctx, engine, info.Backups)
	return Expiry{Listed: info.Backups, Remaining: remaining, Failure: failure}, nil
}

// expire applies the retention to the backups of a repository, and returns those that remain.
func (del *Deleter) expire(ctx context.Context, engine repository.Engine, backups []pgbackrest.Backup) ([]pgbackrest.Backup, error) {
	v, _ := del.settings.Get()
	f := Facts{Retention: time.Duration(v.Settings.RetentionDays()) * dates.Day}
	survey := dates.ReadClocks(ctx, del.n)
	f.Now, f.Clock = survey.Times[del.n.Config.Name], survey.Decide(del.n.Config.Name) // use the same reading that the survey has judged
	d, remaining, err := del.applyDeletion(ctx, engine, backups, func() Facts { return f })
	if d.keptFor != nil {
		del.n.Event(api.EventOperation, del.n.Config.Name, api.ActorPgha, "expired backups are kept, because %s", d.keptFor.describeUse())
	}
	return remaining, err
}
