package host

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"strconv"

	"pgha/internal/base/run"
)

// EnsureUser creates a system user with its own group and no login or home, unless the user exists. It needs root.
func EnsureUser(ctx context.Context, name string) error {
	return ensureUser(ctx, name, "--home-dir", "/nonexistent", "--shell", "/usr/sbin/nologin")
}

// CreatePostgresUser creates the user postgres as the package postgresql-common does, but with a chosen UID. It needs root.
func CreatePostgresUser(ctx context.Context, uid uint32) error {
	return ensureUser(ctx, "postgres", "--uid", strconv.Itoa(int(uid)), "--home-dir", "/var/lib/postgresql", "--shell", "/bin/bash",
		"--comment", "PostgreSQL administrator")
}

// IsUserFree reports whether no user has this name or this UID.
func IsUserFree(name string, uid uint32) bool {
	_, nameErr := Credential(name)
	_, uidErr := user.LookupId(strconv.Itoa(int(uid)))
	return nameErr != nil && uidErr != nil
}

func ensureUser(ctx context.Context, name string, options ...string) error {
	if _, _, _, err := LookupUser(name); err == nil {
		return nil
	}
	path, err := FindBinary("useradd")
	if err != nil {
		return err
	}
	_, err = run.Output(ctx, path, append(options, "--system", "--user-group", "--no-create-home", name)...)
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
