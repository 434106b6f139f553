package settings

import (
	"context"
	"strings"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

// The default backups are local backups that pgha turns on by itself if pgha init has requested them.

// IsAutoEnablePending reports whether the default backups have yet to start.
func (c *Cache) IsAutoEnablePending() bool {
	if c.IsSet() {
		return false
	}
	if status := c.n.World().Backups; status != nil {
		return status.Awaited
	}
	return c.n.State.Backups // until a status is published, only the node that ran pgha init knows of the request
}

// ConflictsWithArchiver reports whether the default backups conflict with the operator's archive settings. Configuring another
// tool must not require knowing about the default backups.
func (c *Cache) ConflictsWithArchiver() bool {
	v, _ := c.Get()
	usesDefault := (v.On && v.Default) || c.IsAutoEnablePending()
	return usesDefault && overridesArchiving(c.n.World().Settings.Postgres)
}

// overridesArchiving reports whether the parameters configure another archiver or change archive_mode.
func overridesArchiving(parameters map[string]string) bool {
	for name, value := range parameters {
		switch strings.ToLower(name) {
		case "archive_command":
			if value != "" && value != patroni.NoopArchiveCommand {
				return true
			}
		case "archive_library":
			if value != "" {
				return true
			}
		case "archive_mode":
			if value != "on" {
				return true
			}
		}
	}
	return false
}

// DisableDefaultBackups turns the default backups off permanently.
func (c *Cache) DisableDefaultBackups(ctx context.Context, v Stored, rev int64) {
	v.On = false
	if err := c.Put(ctx, v, rev); err != nil {
		c.n.Log.Warn("another tool archives the WAL, but the default backups cannot be turned off", "err", err)
		return
	}
	c.n.Event(api.EventConfig, "", api.ActorPgha, "the default backups are off, because another tool is configured to archive the WAL")
	c.TryPublishStatus(ctx, api.Backups{Disks: v.RepoNodes()})
}
