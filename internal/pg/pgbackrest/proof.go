package pgbackrest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
)

// proofDir is the temporary repository's directory inside the real one. pgBackRest uses only archive and backup there.
const proofDir = "test"

// Proof tests a store in a temporary repository. It does not change WAL archiving or any existing backup.
type Proof struct {
	// Runner must use a configuration from [Config.ForProof].
	Runner Runner
	// Repo is the real repository.
	Repo Repo
}

// ForProof redirects the configuration to temporary repositories.
func (c *Config) ForProof() {
	for i, r := range c.Repos {
		c.Repos[i].Store.Path, c.Repos[i].ID = path.Join(r.Store.Path, r.ID), proofDir
	}
	// The stop file that stanza-delete requires would stop WAL archiving in the real lock directory.
	c.LockDir = path.Join(c.LockDir, proofDir)
}

// Dir returns the temporary repository's path in the store.
func (p Proof) Dir() string { return path.Join(p.Repo.Store.Path, p.Repo.ID, proofDir) }

// Access writes, lists, reads and deletes small files. It needs a data directory, but no running PostgreSQL.
func (p Proof) Access(ctx context.Context) error {
	if err := p.deleteStanza(ctx); err != nil { // left by an interrupted proof
		return err
	}
	return p.withStanza(ctx, func() error {
		if _, err := p.Runner.list(ctx, p.Repo.Number, "archive/"+Stanza); err != nil {
			return cannot("list files", err)
		}
		_, err := p.Runner.Mark(ctx, p.Repo.Number)
		return cannot("read files", err)
	})
}

// Backup makes a full backup of the local primary, lists it and deletes it.
// Without databases, the backup contains only the shared catalogs and control files.
func (p Proof) Backup(ctx context.Context, databases bool, progress Progress) error {
	// The backup's WAL goes to the repository that is still in use.
	args := []string{at(p.Repo.Number), "--type=full", "--no-archive-check"}
	if !databases {
		args = append(args, "--exclude=base/", "--exclude=pg_tblspc/")
	}
	return p.withStanza(ctx, func() error {
		if err := p.Runner.tell(ctx, 0, progress, "backup", args...); err != nil {
			return cannot("make a backup", err)
		}
		info, err := p.Runner.Info(ctx)
		if err == nil && len(info.Backups) == 0 {
			err = errors.New("the backup is missing from the repository: check whether the storage delays or discards writes")
		}
		return cannot("list the backup", err)
	})
}

func (p Proof) withStanza(ctx context.Context, test func() error) error {
	err := cannot("write files", p.Runner.tell(ctx, short, nil, "stanza-create", "--no-online"))
	if err == nil {
		err = test()
	}
	if err != nil { // clean up after an interruption too, but do not wait long for a broken store
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), answers)
		defer cancel()
	}
	return cmp.Or(err, p.deleteStanza(ctx))
}

func (p Proof) deleteStanza(ctx context.Context) error {
	if err := p.Runner.tell(ctx, short, nil, "stop"); err != nil {
		return err
	}
	// With the explicit path, a wrong configuration file cannot delete real backups.
	dir := fmt.Sprintf("--repo%d-path=%s", p.Repo.Number, p.Dir())
	if err := p.Runner.tell(ctx, long, nil, "stanza-delete", at(p.Repo.Number), dir, "--force"); err != nil {
		return cannot("delete files", err)
	}
	return p.Runner.tell(ctx, short, nil, "start")
}

// cannot names the step of a proof that failed. It returns nil if err is nil.
func cannot(step string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s: %w", step, err)
}
