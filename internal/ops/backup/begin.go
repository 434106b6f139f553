package backup

import (
	"context"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// start is what decides whether a cluster begins with backups by itself.
type start struct {
	awaited bool // init was told so, and nobody has switched them on or off since
	joined  int  // data nodes that have finished joining
	synced  bool // a replica follows
	last    past // tries
}

// decideStart says whether to switch them on now: as soon as a second node can hold a copy.
func decideStart(s start, now time.Time) bool {
	return s.awaited && s.joined >= copies && s.synced && now.Sub(s.last.tried) >= s.last.pause()
}

// beginByItself switches backups on where init was told to, as an operator would. last are the
// tries so far.
func (b *Backups) beginByItself(ctx context.Context, runner *ops.Runner, last *past) {
	w := b.n.World()
	if !w.Viewed || b.stored.known() {
		return
	}
	if w.Backups == nil && b.n.State.Backups {
		b.show(ctx, api.Backups{Awaited: true}) // another node may be the primary by then
		return
	}
	s := start{awaited: b.awaited(), synced: w.Settings.Async || len(w.View.Sync.Standbys) > 0, last: *last}
	for _, m := range w.Members {
		if m.Role == cluster.RoleData && m.State != cluster.StateJoining {
			s.joined++
		}
	}
	if !decideStart(s, time.Now()) {
		return
	}
	req := api.OperationRequest{ID: "first-backups", Actor: "init", Timeout: backupLimit}
	end, err := ops.RunUnattended(ctx, runner, api.OpBackupOn, api.BackupOnRequest{Default: true}, req)
	if end.Error != nil {
		err = end.Error
	}
	last.tried = time.Now()
	last.vain++
	if err != nil && ctx.Err() == nil && !b.stored.known() {
		b.show(ctx, api.Backups{Awaited: true, Problem: strings.Join(strings.Fields(err.Error()), " ")})
	}
}

// awaited says whether backups are to begin by themselves. Right after init the founder alone
// knows it.
func (b *Backups) awaited() bool {
	seen := b.n.World().Backups
	return !b.stored.known() && (seen == nil && b.n.State.Backups || seen != nil && seen.Awaited)
}

// yields says whether backups that nobody has asked for are in the way: whoever has another
// tool keep the WAL need not know of them.
func (b *Backups) yields() bool {
	v, _ := b.stored.get()
	return (v.On && v.Default || b.awaited()) && anotherTool(b.n.World().Settings.Postgres)
}

// anotherTool says whether the cluster's settings have something else keep the WAL, or nothing.
func anotherTool(parameters map[string]string) bool {
	for name, value := range parameters {
		switch strings.ToLower(name) {
		case "archive_command":
			if value != "" && value != patroni.ArchiveNothing {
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

// giveWay ends them for good.
func (b *Backups) giveWay(ctx context.Context, v stored, rev int64) {
	v.On = false
	if err := b.put(ctx, v, rev); err != nil {
		b.n.Log.Warn("another tool keeps the WAL, and the cluster cannot be told that pgha does not", "err", err)
		return
	}
	b.n.Event(api.EventConfig, "", api.ActorPgha, "pgha makes no backups by itself, as the settings have another tool archive the WAL")
	b.show(ctx, api.Backups{Disks: v.holders()})
}

// known says whether the cluster has ever decided about backups.
func (m *memory) known() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.last) > 0
}
