package install

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/systemd"
)

// settledPath is where a program goes that cannot stay where it is.
const settledPath = "/usr/local/bin/pgha"

// Settle gives a path of this program that is there for good, and where only root can write to it:
// one that lies in a temporary directory or in somebody's home is copied. copied says that this was
// needed.
func Settle(bin string) (path string, copied bool, err error) {
	return settleAt(bin, settledPath)
}

func settleAt(bin, to string) (path string, copied bool, err error) {
	if !systemd.Hidden(bin) && !systemd.Passing(bin) || bin == to {
		// It may have come with its maker as the owner. A read-only file system refuses, and needs no change.
		_, _ = os.Chown(bin, 0, 0), os.Chmod(bin, 0o755)
		return bin, false, nil
	}
	program, err := os.ReadFile(bin)
	if err != nil {
		return "", false, fmt.Errorf("read this program: %w", err)
	}
	if old, err := os.ReadFile(to); err == nil && bytes.Equal(old, program) {
		return to, false, nil
	}
	if err = os.MkdirAll(filepath.Dir(to), 0o755); err == nil {
		err = fsx.WriteFile(to, program, 0o755, fsx.KeepOwner, fsx.KeepOwner)
	}
	if err != nil {
		return "", false, fmt.Errorf("%s does not stay there: move this program to a directory such as /usr/bin, and run it from there: %w", bin, err)
	}
	return to, true, nil
}
