package inventory

import (
	"context"
	"net/http"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/repository"
)

// ListRepository lists the backups in the repository. All nodes get the same result.
func (inv *Inventory) ListRepository(ctx context.Context) ([]api.Backup, error) {
	engine, repo := inv.repos.Engine()
	if status := inv.n.World().Backups; engine == nil && status != nil && status.Awaited {
		return nil, cluster.Errorf(cluster.CodeConflict, "there is no backup yet: pgha backup says when backups start")
	}
	if engine == nil {
		return nil, cluster.Errorf(cluster.CodeConflict, "backups are off: pgha backup on")
	}
	out := []api.Backup{}
	if v, _ := inv.settings.Get(); v.On && v.UsesLocalRepos() {
		info, err := engine.Info(ctx)
		for _, backup := range inv.MarkSuspects(info.Backups) {
			b := repository.ToAPIBackup(backup)
			b.Node = v.Disks[backup.Repo-1]
			out = append(out, b)
		}
		return out, repository.ToRefusal(err)
	}
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return nil, repository.ToRefusal(err)
	}
	for _, backup := range inv.MarkSuspects(info.Backups) {
		out = append(out, repository.ToAPIBackup(backup))
	}
	return out, nil
}

// ServeList lists the backups in the repository for the CLI.
func (inv *Inventory) ServeList(w http.ResponseWriter, r *http.Request) {
	if err := inv.n.RequireDataNode("has no key for the backup repository"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	list, err := inv.ListRepository(r.Context())
	api.Reply(w, list, err)
}
