package apt

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"pgha/internal/base/fsx"
)

// policyPath is where Debian's packages look for the script.
const policyPath = "/usr/sbin/policy-rc.d"

// policyGuard temporarily installs pgha's policy-rc.d, which Debian packages consult before starting a service.
type policyGuard struct {
	path string
}

// backupPath is where the host's own script is kept meanwhile.
func (g policyGuard) backupPath() string { return g.path + ".pgha-saved" }

const policyMark = "# Written by pgha"

// script denies only pgha's services and delegates the rest to the host's script. It denies nothing once this process has exited,
// so it is harmless if pgha is killed.
func (g policyGuard) script() []byte {
	return fmt.Appendf(nil, `#!/bin/sh
%s while it installs packages: their services are pgha's to start.
if [ -d /proc/%d ]; then
	for word in "$@"; do
		case "$word" in
		postgresql*|patroni*|haproxy*|pgbouncer*|etcd*) exit 101 ;;
		esac
	done
fi
if [ -x %[3]s ]; then
	exec %[3]s "$@"
fi
exit 0
`, policyMark, os.Getpid(), g.backupPath())
}

func (g policyGuard) install() error {
	current, err := os.ReadFile(g.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read %s: %w", g.path, err)
	case !bytes.Contains(current, []byte(policyMark)): // not left over from pgha
		if err := os.Rename(g.path, g.backupPath()); err != nil {
			return fmt.Errorf("save %s: %w", g.path, err)
		}
	}
	if err := fsx.WriteFile(g.path, g.script(), 0o755, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return errors.Join(err, g.restore())
	}
	return nil
}

func (g policyGuard) restore() error {
	err := os.Rename(g.backupPath(), g.path)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.Remove(g.path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("restore %s: %w", g.path, err)
	}
	return nil
}
