package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
)

const tablespaceLinkDir = "pg_tblspc"

// lockTablespaces keeps a recovering server out of the live tablespaces. After replaying CREATE TABLESPACE, the server would
// write old pages to the live location. If it cannot create the link, it exits without changes.
func (w Workspace) lockTablespaces() error { return w.chmodLinkDir(0o500) }

// unlockTablespaces lets the restored database create tablespaces again.
func (w Workspace) unlockTablespaces() error {
	if err := w.chmodLinkDir(0o700); err != nil {
		return err
	}
	// Tablespaces dropped during the replay have left their links.
	links, err := listDir(filepath.Join(w.dataDir(), tablespaceLinkDir), "*")
	if err != nil {
		return fmt.Errorf("list tablespaces: %w", err)
	}
	for _, link := range links {
		if entries, err := listDir(link, "PG_*"); err != nil || len(entries) > 0 {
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
	dir, err := fsx.OpenDir(filepath.Join(w.dataDir(), tablespaceLinkDir))
	if err == nil {
		defer func() { _ = dir.Close() }()
		err = dir.Chmod(mode)
	}
	if err != nil {
		return fmt.Errorf("protect the live database's tablespaces: %w", err)
	}
	return nil
}

var lateTablespaceRE = regexp.MustCompile(`FATAL:  could not create symbolic link "` + tablespaceLinkDir +
	`/[^\n]*\n(?:.*CONTEXT:  .* for Tablespace/CREATE: \d+ "(.*)")?`)

// lateTablespaceError means that a tablespace was created after the newest backup. The next backup will include it.
type lateTablespaceError struct{ error }

func (e lateTablespaceError) Unwrap() error { return e.error }

// detectLateTablespace returns a [lateTablespaceError] if the log shows that the server exited for that reason, or nil.
func detectLateTablespace(log string) error {
	m := lateTablespaceRE.FindStringSubmatch(log)
	if m == nil {
		return nil
	}
	return lateTablespaceError{cluster.Errorf(cluster.CodeConflict,
		"the tablespace in %s was created after the backup, and its directory belongs to the live database: "+
			"restore this time on another host (pgha help staging-copy), "+
			"choose a time before the tablespace, or run pgha backup now and choose a time after that backup", m[1])}
}
