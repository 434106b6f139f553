package host

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// EnsureUser makes a user of the system, who cannot log in, has no home and is in
// no group but the one of the same name. One that is there stays as it is. It needs
// root.
func EnsureUser(ctx context.Context, name string) error {
	if _, _, _, err := LookupUser(name); err == nil {
		return nil
	}
	path, err := lookBinary("useradd")
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, path, "--system", "--user-group", "--no-create-home", "--home-dir", "/nonexistent", "--shell", "/usr/sbin/nologin", name).CombinedOutput()
	if err == nil {
		return nil
	}
	if _, _, _, found := LookupUser(name); found == nil {
		return nil // somebody else was faster
	}
	return fmt.Errorf("make user %s: %w: %s", name, err, strings.TrimSpace(string(out)))
}
