package install

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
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
		return remedy.With(fmt.Errorf("%s does not belong to postgres", dataDir), remedy.Fix)
	}
	return nil
}

// writtenTrees returns the directories besides the data in which PostgreSQL's user keeps files.
func writtenTrees(p config.Paths) []string {
	return []string{p.LogFiles().Postgres, filepath.Join(p.Backup(), "repo")}
}

// keepsOwner reports whether a file must not be given to PostgreSQL's user: it is root's, or a hard link that the user may have made
// to a file elsewhere.
func keepsOwner(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return !ok || !info.IsDir() && (st.Uid == 0 || st.Nlink > 1)
}

// findRecoveryFiles returns a test for the recovery key and its bundle in a repository, which a recursive chown may have taken from root.
// They lead to the CA's key, and the daemon writes them again. The test also holds under another name.
func findRecoveryFiles(dir string) func(fs.FileInfo) bool {
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "recovery-*")) // a malformed pattern finds nothing
	var files []fs.FileInfo
	for _, path := range paths {
		if info, err := os.Lstat(path); err == nil {
			files = append(files, info)
		}
	}
	return func(info fs.FileInfo) bool {
		return slices.ContainsFunc(files, func(file fs.FileInfo) bool { return os.SameFile(file, info) })
	}
}

// hasForeignEntry reports whether only another user can write dir or an entry of its first two levels. It ignores what stays as it is.
func hasForeignEntry(dir string, user supervisor.User) bool {
	entries, _ := filepath.Glob(filepath.Join(dir, "*")) // a malformed pattern finds nothing
	below, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	isRecoveryFile := findRecoveryFiles(dir)
	return slices.ContainsFunc(slices.Concat([]string{dir}, entries, below), func(path string) bool {
		info, err := os.Lstat(path)
		if err != nil || keepsOwner(info) || isRecoveryFile(info) || info.Mode()&0o022 != 0 || strings.Contains(path, "/lost+found") {
			return false
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		return ok && st.Uid != user.UID
	})
}

// CheckNamedOwners returns an error if the output of a failure names a directory whose files PostgreSQL's user no longer owns.
func CheckNamedOwners(p config.Paths, user supervisor.User, output string) error {
	for _, dir := range writtenTrees(p) {
		if strings.Contains(output, dir) && hasForeignEntry(dir, user) {
			return remedy.With(fmt.Errorf("files in %s do not belong to postgres", dir), remedy.Fix)
		}
	}
	return nil
}

// chownTree never leaves dir. It changes dir itself last, so that an interrupted run is repeated. Only the data directory is given away
// whole, because root may have copied it, and pg_upgrade leaves hard links.
func chownTree(dir string, user supervisor.User, isDataDir bool) error {
	root, err := fsx.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	isRecoveryFile := findRecoveryFiles(dir)
	isKept := func(info fs.FileInfo) bool { return keepsOwner(info) || isRecoveryFile(info) }
	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if !isDataDir {
			return chownUnlessKept(root, name, user, isKept)
		}
		return root.Lchown(name, int(user.UID), int(user.GID))
	})
	if err != nil {
		return fmt.Errorf("change the owner of %s: %w", dir, err)
	}
	return root.Lchown(".", int(user.UID), int(user.GID))
}

// chownUnlessKept checks the open file, because the user may exchange it. It skips one that it cannot open, such as a broken link.
func chownUnlessKept(root *os.Root, name string, user supervisor.User, isKept func(fs.FileInfo) bool) error {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil || isKept(info) {
		return err
	}
	return file.Chown(int(user.UID), int(user.GID))
}
