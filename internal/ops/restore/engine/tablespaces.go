package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/pgbackrest"
)

// lockTablespaces keeps a recovering server out of the live tablespaces. After replaying CREATE TABLESPACE, the server would
// write old pages to the live location. If it cannot create the link, it exits without changes.
func (w Workspace) lockTablespaces() error { return w.chmodLinkDir(0o500) }

// UnlockTablespaces lets the restored database create tablespaces again.
func (w Workspace) UnlockTablespaces() error {
	if err := w.chmodLinkDir(0o700); err != nil {
		return err
	}
	// Tablespaces dropped during the replay have left their links.
	links, err := datadirs.List(filepath.Join(w.DataDir(), datadirs.TablespaceLinkDir), "*")
	if err != nil {
		return fmt.Errorf("list tablespaces: %w", err)
	}
	for _, link := range links {
		if entries, err := datadirs.List(link, "PG_*"); err != nil || len(entries) > 0 {
			continue
		}
		if err := fsx.Remove(link); err != nil {
			return fmt.Errorf("remove the link of a dropped tablespace: %w", err)
		}
	}
	return nil
}

// chmodLinkDir sets the mode of pg_tblspc through a descriptor, because the PostgreSQL user could have replaced the directory
// with a symlink.
func (w Workspace) chmodLinkDir(mode os.FileMode) error {
	dir, err := fsx.OpenDir(filepath.Join(w.DataDir(), datadirs.TablespaceLinkDir))
	if err == nil {
		defer func() { _ = dir.Close() }()
		err = dir.Chmod(mode)
	}
	if err != nil {
		return fmt.Errorf("protect the live database's tablespaces: %w", err)
	}
	return nil
}

var lateTablespaceRE = regexp.MustCompile(`FATAL:  could not create symbolic link "` + datadirs.TablespaceLinkDir +
	`/[^\n]*\n(?:.*CONTEXT:  .* for Tablespace/CREATE: \d+ "(.*)")?`)

// detectLateTablespace returns a [LateTablespaceError] if the log shows that the server exited for that reason, or nil.
func detectLateTablespace(log string) error {
	m := lateTablespaceRE.FindStringSubmatch(log)
	if m == nil {
		return nil
	}
	return LateTablespaceError{cluster.Errorf(cluster.CodeConflict,
		"the tablespace in %s was created after the backup, and its directory belongs to the live database: "+
			"restore this time on another host (pgha help staging-copy), "+
			"choose a time before the tablespace, or run pgha backup now and choose a time after that backup", m[1])}
}

// BackupLinkedDirs returns the backup's linked directories, at their current locations if data has them. It fails if a tablespace's
// base directory is missing.
func BackupLinkedDirs(ctx context.Context, c selection.Candidate, e selection.Repository, data string) ([]datadirs.Linked, error) {
	dirs, err := datadirs.ListLinked(data)
	if err != nil {
		return nil, err
	}
	tablespaces, err := e.Tablespaces(ctx, c.Repo, c.Label)
	if err != nil {
		return nil, err
	}
	var out []datadirs.Linked
	for _, p := range dirs {
		if p.Link == datadirs.WALDir && !datadirs.IsMissing(p.BaseDir()) { // without its directory, the WAL goes into the data directory
			out = append(out, p)
		}
	}
	for _, s := range tablespaces {
		p := datadirs.Linked{Link: filepath.Join(datadirs.TablespaceLinkDir, s.OID), Path: s.Location}
		if i := slices.IndexFunc(dirs, func(existing datadirs.Linked) bool { return existing.Link == p.Link }); i >= 0 {
			p = dirs[i]
		}
		if st, err := os.Stat(p.BaseDir()); err != nil || !st.IsDir() {
			return nil, cluster.Errorf(cluster.CodeConflict,
				"the tablespace in %s has no directory: create it with install -d -o postgres -g postgres -m 700 %s, and repeat", p.BaseDir(), p.BaseDir())
		}
		out = append(out, p)
	}
	return out, nil
}

// PlannedLinkedDirs returns the linked directories of the first backup whose manifest is readable.
func PlannedLinkedDirs(ctx context.Context, p selection.Plan, data string) (dirs []datadirs.Linked, err error) {
	for _, c := range p.Candidates {
		if dirs, err = BackupLinkedDirs(ctx, c, p.Repository, data); !errors.As(err, new(*pgbackrest.Error)) {
			break
		}
	}
	return dirs, err
}

// CheckTablespacesInBackup refuses a tablespace that the backup lacks, which would leave a mix of current and restored data.
func CheckTablespacesInBackup(currentDirs, backupDirs []datadirs.Linked) error {
	for _, p := range currentDirs {
		if p.IsTablespace() && !slices.ContainsFunc(backupDirs, func(t datadirs.Linked) bool { return t.Link == p.Link }) {
			return cluster.Errorf(cluster.CodeConflict,
				"the tablespace in %s was created after the backup and cannot be restored from it: run pgha backup now, "+
					"and choose a time after that backup", p.Path)
		}
	}
	return nil
}
