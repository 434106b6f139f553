package pgbackrest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
)

// probeDir is the temporary repository's directory inside the real one. pgBackRest uses only archive and backup there.
const probeDir = "test"

// Probe tests a store in a temporary repository. It does not change WAL archiving or any existing backup.
type Probe struct {
	// Runner must use a configuration from [Config.RedirectForProbe].
	Runner Runner
	// Repo is the real repository.
	Repo Repo
}

// RedirectForProbe points the configuration at temporary repositories.
func (c *Config) RedirectForProbe() {
	for i, r := range c.Repos {
		c.Repos[i].Store.Path, c.Repos[i].ID = path.Join(r.Store.Path, r.ID), probeDir
	}
	// The stop file that stanza-delete requires would stop WAL archiving in the real lock directory.
	c.LockDir = path.Join(c.LockDir, probeDir)
}

// Dir returns the temporary repository's path in the store.
func (p Probe) Dir() string { return path.Join(p.Repo.Store.Path, p.Repo.ID, probeDir) }

// CheckAccess writes, lists, reads and deletes small files. It needs a data directory, but no running PostgreSQL.
func (p Probe) CheckAccess(ctx context.Context) error {
	if err := p.deleteStanza(ctx); err != nil { // left by an interrupted probe
		return err
	}
	return p.withStanza(ctx, func() error {
		if _, err := p.Runner.listArchive(ctx, p.Repo.Number, "archive/"+Stanza, "--recurse"); err != nil {
			return stepError("list files", err)
		}
		_, err := p.Runner.Fingerprint(ctx, p.Repo.Number)
		return stepError("read files", err)
	})
}

// CheckBackup takes a full backup of the local primary, lists it and deletes it. Without databases, the backup contains only the
// shared catalogs and control files.
func (p Probe) CheckBackup(ctx context.Context, databases bool, progress Progress) error {
	// The backup's WAL goes to the repository that is still in use.
	args := []string{repoFlag(p.Repo.Number), "--type=full", "--no-archive-check"}
	if !databases {
		args = append(args, "--exclude=base/", "--exclude=pg_tblspc/")
	}
	return p.withStanza(ctx, func() error {
		if err := p.Runner.runLogged(ctx, 0, progress, "backup", args...); err != nil {
			return stepError("make a backup", err)
		}
		info, err := p.Runner.Info(ctx)
		if err == nil && len(info.Backups) == 0 {
			err = errors.New("the backup is missing from the repository: check whether the storage delays or discards writes")
		}
		return stepError("list the backup", err)
	})
}

func (p Probe) withStanza(ctx context.Context, test func() error) error {
	err := stepError("write files", p.Runner.runLogged(ctx, shortTimeout, nil, "stanza-create", "--no-online"))
	if err == nil {
		err = test()
	}
	if err != nil { // clean up after an interruption too, but do not wait long for a broken store
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), pingTimeout)
		defer cancel()
	}
	return cmp.Or(err, p.deleteStanza(ctx))
}

func (p Probe) deleteStanza(ctx context.Context) error {
	if err := p.Runner.runLogged(ctx, shortTimeout, nil, "stop"); err != nil {
		return err
	}
	// With the explicit path, a wrong configuration file cannot delete real backups.
	dir := fmt.Sprintf("--repo%d-path=%s", p.Repo.Number, p.Dir())
	if err := p.Runner.runLogged(ctx, untilStalled, nil, "stanza-delete", repoFlag(p.Repo.Number), dir, "--force"); err != nil {
		return stepError("delete files", err)
	}
	return p.Runner.runLogged(ctx, shortTimeout, nil, "start")
}

// stepError names the probe step that failed. It returns nil if err is nil.
func stepError(step string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s: %w", step, err)
}
