package repository

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/pg/pgbackrest"
)

// ownSuffix ends the name of the configuration file of [Access.OwnRepository].
const ownSuffix = ".own"

// OwnRepository opens the repository that this node reads without another node, or returns nil if there is none. It uses the
// settings on disk and a configuration file of its own, because a node that is out of service does not reconcile.
func (a *Access) OwnRepository(ctx context.Context) (_ *pgbackrest.Runner, local bool, err error) {
	v, _ := a.settings.Get()
	local = v.Settings.Store == ""
	if !v.On || local && v.RepoNumber(a.n.Config.Name) == 0 {
		return nil, false, nil
	}
	if v.Secrets.Key.IsIdentity() && a.cachedSAS(sasScopeOf(v)).isDue(time.Now()) {
		_ = a.RenewSAS(ctx, sasScopeOf(v)) // logs a failure; the previous SAS may still be valid
	}
	r := a.Runner(a.n.Paths.BackupConf() + ownSuffix)
	repo, err := a.WriteConfig(r.Config, v, func(c *pgbackrest.Config) {
		c.Repos = slices.DeleteFunc(c.Repos, func(r pgbackrest.Repo) bool { return r.Host != "" })
		c.Repos[0].Full = false
	})
	if err != nil || local {
		return &r, local, err
	}
	if err := r.Ping(ctx, repo); err != nil {
		return nil, false, err
	}
	if dir, ok := a.Dir(); ok { // pgBackRest takes a share that is not mounted for an empty repository
		if _, err := os.Stat(filepath.Join(dir, a.n.State.ClusterID)); os.IsNotExist(err) {
			return nil, false, fmt.Errorf("%s lacks this cluster's directory: mount the backup repository there", dir)
		}
	}
	return &r, false, nil
}
