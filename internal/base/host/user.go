package host

import (
	"context"
	"errors"
	"fmt"

	"pgha/internal/base/run"
)

// EnsureUser creates a system user with its own group and no login or home, unless the user exists. It needs root.
func EnsureUser(ctx context.Context, name string) error {
	if _, _, _, err := LookupUser(name); err == nil {
		return nil
	}
	path, err := FindBinary("useradd")
	if err != nil {
		return err
	}
	_, err = run.Output(ctx, path, "--system", "--user-group", "--no-create-home", "--home-dir", "/nonexistent",
		"--shell", "/usr/sbin/nologin", name)
	if err == nil {
		return nil
	}
	if _, _, _, lookupErr := LookupUser(name); lookupErr == nil {
		return nil // created concurrently
	}
	return fmt.Errorf("create user %s: %w", name, err)
}

// CheckRoot returns an error unless the process runs as root, which all host changes require.
func CheckRoot() error {
	if IsRoot() {
		return nil
	}
	return errors.New("this needs root: run it with sudo")
}
