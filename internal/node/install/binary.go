package install

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/systemd"
)

const defaultBinaryPath = "/usr/local/bin/pgha"

// EnsureBinary returns a permanent path of bin that only root can write to. A binary in a temporary or home directory is copied
// to defaultBinaryPath.
func EnsureBinary(bin string) (path string, copied bool, err error) {
	return ensureBinaryAt(bin, defaultBinaryPath)
}

func ensureBinaryAt(bin, dest string) (path string, copied bool, err error) {
	if !systemd.Hidden(bin) && !systemd.Passing(bin) || bin == dest {
		// The file may still belong to the user that built it. A read-only file system fails here but needs no change.
		_, _ = os.Chown(bin, 0, 0), os.Chmod(bin, 0o755)
		return bin, false, nil
	}
	content, err := os.ReadFile(bin)
	if err != nil {
		return "", false, fmt.Errorf("read this binary: %w", err)
	}
	if old, err := os.ReadFile(dest); err == nil && bytes.Equal(old, content) {
		return dest, false, nil
	}
	if err = os.MkdirAll(filepath.Dir(dest), 0o755); err == nil {
		err = fsx.WriteFile(dest, content, 0o755, fsx.KeepOwner, fsx.KeepOwner)
	}
	if err != nil {
		return "", false, fmt.Errorf("%s is not a permanent location: move the binary to a directory such as /usr/bin, "+
			"and run it from there: %w", bin, err)
	}
	return dest, true, nil
}
