package repository

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/pg/pgbackrest"
)

// ownSuffix ends the name of the configuration file of [Access.OwnRepository].
const ownSuffix = ".own"

// OwnRepository opens the repository that this node can read without another node: the external one, or else the local one on its own
// disk, in which case local is true. The runner is nil if backups are off or this node has no repository.
//
// It serves a node that is out of service. Such a node does not update the configuration file of archive_command, so the runner gets a
// separate file, which is written from the cached settings.
func (a *Access) OwnRepository(ctx context.Context) (_ *pgbackrest.Runner, local bool, err error) {
	v, _ := a.settings.Get()
	local = v.Settings.Store == ""
	hasRepository := !local || v.RepoNumber(a.n.Config.Name) != 0
	if !v.On || !hasRepository {
		return nil, false, nil
	}
	a.renewSASIfDue(ctx, v)
	runner := a.Runner(a.n.Paths.BackupConf() + ownSuffix)
	repo, err := a.WriteConfig(runner.Config, v, keepOwnRepository)
	if err != nil {
		return &runner, local, err
	}
	if !local {
		if err := a.checkExternalReadable(ctx, runner, repo); err != nil {
			return nil, false, err
		}
	}
	return &runner, local, nil
}

// keepOwnRepository removes the peer's local repository from a configuration, which leaves exactly one.
func keepOwnRepository(c *pgbackrest.Config) {
	isOnPeer := func(repo pgbackrest.Repo) bool { return repo.Host != "" }
	c.Repos = slices.DeleteFunc(c.Repos, isOnPeer)
	c.Repos[0].Full = false // a configuration is invalid if all its repositories are marked as full
}

// checkExternalReadable returns an error if the external repository does not answer, or is a network share that is not mounted.
// pgBackRest would take the empty mount point for an empty repository.
func (a *Access) checkExternalReadable(ctx context.Context, runner pgbackrest.Runner, repo int) error {
	if err := runner.Ping(ctx, repo); err != nil {
		return err
	}
	dir, isDirectory := a.Dir()
	if !isDirectory {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, a.n.State.ClusterID)); os.IsNotExist(err) {
		return fmt.Errorf("%s lacks this cluster's directory: mount the backup repository there", dir)
	}
	return nil
}
