package apt

import (
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
)

// DamagedSettings describes each of pgha's files for apt and its packages that is missing or empty. It skips the files of a program
// that is not installed.
func DamagedSettings() []string {
	var found []string
	for _, file := range []struct{ path, programDir string }{
		{HookPath, filepath.Dir(HookPath)}, {UpdateExclusionsPath, filepath.Dir(UpdateExclusionsPath)}, {DropInPath, postgresCommonDir},
	} {
		if _, err := os.Stat(file.programDir); err == nil && !hasContent(file.path) {
			found = append(found, file.path+" is missing or empty")
		}
	}
	return found
}

const postgresCommonDir = "/etc/postgresql-common"

func hasContent(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > 0
}

// WriteDropIn writes DropInPath on a host with the distribution's PostgreSQL packages, unless the file has content.
func WriteDropIn() error {
	if _, err := os.Stat(postgresCommonDir); err != nil || hasContent(DropInPath) {
		return nil
	}
	if err := fsx.MakeDir(filepath.Dir(DropInPath), 0o755, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	return fsx.WriteFile(DropInPath, []byte(dropIn), 0o644, fsx.KeepOwner, fsx.KeepOwner)
}
