package repository

import (
	"context"
	"slices"
	"strings"

	"pgha/internal/pg/pgbackrest"
)

const (
	// continuedSuffix ends the name of the configuration file of a [Continued].
	continuedSuffix = ".continued"
	// successor is the number of the present repository in that file, where the former one may be [External].
	successor = External + 1
)

// Continued has the backups of the last former repository, and the WAL of both that and the present one. It reaches the times between
// a change of the repository and the end of the first backup there. Archiving to both would do that too, but a change is also the
// remedy for a repository that is full or belongs to another cluster.
type Continued struct {
	FormerRepository
	successorArchives []string // as of the last Info
}

// ContinuedRepository returns the last former repository together with the WAL of the present one, if there are both.
func (a *Access) ContinuedRepository() (_ *Continued, exists bool) {
	current, _ := a.settings.Get()
	all := current.FormerRepos()
	if !current.IsOnWithExternalRepo() || len(all) == 0 {
		return nil, false
	}
	c, _, err := a.BuildConfig(current)
	if err != nil {
		return nil, false // the daemon's reconcile pass reports the error
	}
	present := c.Repos[0]
	present.Number = successor
	former, ok := a.openFormer(all[0], a.n.Paths.BackupConf()+continuedSuffix, present)
	return &Continued{FormerRepository: former}, ok
}

// Info omits the present repository, so that a restore begins with a backup of the former one.
func (c *Continued) Info(ctx context.Context) (pgbackrest.Info, error) {
	info, err := c.FormerRepository.Info(ctx)
	if i := slices.IndexFunc(info.Repos, func(r pgbackrest.RepoInfo) bool { return r.Number == successor }); i >= 0 {
		c.successorArchives = info.Repos[i].Archives
		info.Repos = slices.Delete(info.Repos, i, i+1)
	}
	info.Backups = slices.DeleteFunc(info.Backups, func(b pgbackrest.Backup) bool { return b.Repo == successor })
	return info, err
}

// Archive adds the WAL that the present repository has of the same major version. Each repository numbers its archives by itself.
func (c *Continued) Archive(ctx context.Context, repo int, name string) (pgbackrest.Archive, error) {
	former, err := c.FormerRepository.Archive(ctx, repo, name)
	major, _, _ := strings.Cut(name, "-")
	i := slices.IndexFunc(c.successorArchives, func(other string) bool { return strings.HasPrefix(other, major+"-") })
	if err != nil || i < 0 {
		return former, err
	}
	later, err := c.FormerRepository.Archive(ctx, successor, c.successorArchives[i])
	both := former.Union(later)
	both.Evidence = former.Evidence.Merge(later.Evidence)
	return both, err
}

// Get fetches a file from whichever repository has it.
func (c *Continued) Get(ctx context.Context, _ int, name, to string) error {
	return c.FormerRepository.Get(ctx, pgbackrest.AnyRepo, name, to)
}

// GetFor is [Continued.Get] for restored data.
func (c *Continued) GetFor(ctx context.Context, dataDir string, _ int, name, to string) error {
	return c.FormerRepository.GetFor(ctx, dataDir, pgbackrest.AnyRepo, name, to)
}
