package backup

import (
	"context"
	"net/http"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// ListRepository lists the backups in the repository. All nodes get the same result.
func (m *Manager) ListRepository(ctx context.Context) ([]api.Backup, error) {
	engine, repo := m.deps.Engine()
	if engine == nil {
		return nil, cluster.Errorf(cluster.CodeConflict, "backups are off: pgha backup on")
	}
	out := []api.Backup{}
	if v, _ := m.settings.get(); v.On && v.usesLocalRepos() {
		info, err := engine.Info(ctx)
		for _, backup := range m.markSuspects(info.Backups) {
			b := toAPIBackup(backup)
			b.Node = v.Disks[backup.Repo-1]
			out = append(out, b)
		}
		return out, toRefusal(err)
	}
	info, err := readRepoInfo(ctx, engine, repo)
	if err != nil {
		return nil, toRefusal(err)
	}
	for _, backup := range m.markSuspects(info.Backups) {
		out = append(out, toAPIBackup(backup))
	}
	return out, nil
}

// serveList lists the backups in the repository for the CLI.
func (m *Manager) serveList(w http.ResponseWriter, r *http.Request) {
	if err := m.n.RequireDataNode("has no key for the backup repository"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	list, err := m.ListRepository(r.Context())
	api.Reply(w, list, err)
}
