package install

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/supervisor"
)

// PostgreSQL starts only in a directory that its user owns, with mode 0700 or 0750. The daemon starts regardless, so that it can report.
// That user controls the path, so every change goes through package fsx.

func isDataDirMode(mode fs.FileMode) bool { return mode&0o700 == 0o700 && mode&0o027 == 0 }

// repairDataDirMode describes its repair. PostgreSQL's own message reports a failure.
func (f nodeFiles) repairDataDirMode() []string {
	if f.dataDir == "" || !hasDatabase(f.dataDir) {
		return nil
	}
	dir, err := fsx.OpenDir(f.dataDir)
	if err != nil {
		return nil
	}
	defer func() { _ = dir.Close() }()
	st, err := dir.Stat()
	if err != nil || isDataDirMode(st.Mode()) || dir.Chmod(0o700) != nil {
		return nil
	}
	return []string{fmt.Sprintf("%s had mode %04o", f.dataDir, st.Mode().Perm())}
}

// hasForeignOwner is false for a directory without a database: a mistyped data_dir must not give a tree to PostgreSQL's user.
func hasForeignOwner(dataDir string, user supervisor.User) bool {
	owner, err := fsx.OwnerOf(dataDir)
	return err == nil && int(owner) != int(user.UID) && hasDatabase(dataDir)
}

func hasDatabase(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "PG_VERSION"))
	return err == nil
}

// CheckDataOwner returns an error if PostgreSQL would refuse the owner of its data directory.
func CheckDataOwner(dataDir string, user supervisor.User) error {
	if hasForeignOwner(dataDir, user) {
		return fmt.Errorf("%s does not belong to postgres: run %s on that host", dataDir, FixCommand)
	}
	return nil
}

// chownTree follows no link. It changes dir itself last, so that an interrupted run is repeated.
func chownTree(dir string, user supervisor.User) error {
	root, err := fsx.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		return root.Lchown(name, int(user.UID), int(user.GID))
	})
	if err != nil {
		return fmt.Errorf("change the owner of %s: %w", dir, err)
	}
	return root.Lchown(".", int(user.UID), int(user.GID))
}
