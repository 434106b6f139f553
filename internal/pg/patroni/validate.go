package patroni

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/base/host"
	"pgha/internal/base/run"
)

// ignoredValidationErrors are validator messages caused by transient conditions or by the validator itself, not by the configuration.
var ignoredValidationErrors = []string{
	"is not reachable",               // etcd may start later
	"is already in use",              // Patroni itself runs, on a reload
	"must not contain \"127.0.0.1\"", // a loopback address is right where all nodes are on one host
	"bootstrap.pg_hba",               // 3.x wants it; postgresql.pg_hba is used instead
}

// Validate runs Patroni's validator on the configuration file, as OSUser if this process is root, and returns the relevant
// messages as one error. It creates no files.
func Validate(ctx context.Context, patroniBin, yamlPath string) error {
	var owner *syscall.Credential
	if os.Geteuid() == 0 {
		credential, err := host.Credential(OSUser)
		if err != nil {
			return fmt.Errorf("validate %s: %w", yamlPath, err)
		}
		owner = &credential
	}
	// Keep Patroni from reading settings from PATRONI_* variables.
	env := []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C.UTF-8", "HOME=/", "PYTHONDONTWRITEBYTECODE=1"}
	out, err := run.Capture(run.Isolated(ctx, owner, env, patroniBin, "--validate-config", yamlPath))
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &exit) || exit.ExitCode() != 1:
		return fmt.Errorf("validate %s: run %s: %w", yamlPath, patroniBin, err)
	}
	if messages := validationErrors(out.Stdout + "\n" + out.Stderr); len(messages) > 0 {
		return fmt.Errorf("validate %s: %s", yamlPath, strings.Join(messages, "; "))
	}
	return nil
}

// validationErrors returns the lines of the validator's output that are not ignored. A traceback yields one message: the text
// after the last stack frame.
func validationErrors(out string) []string {
	if _, trace, ok := strings.Cut(out, "Traceback (most recent call last):\n"); ok {
		lines := strings.Split(strings.TrimSpace(trace), "\n")
		i := slices.IndexFunc(lines, func(l string) bool { return !strings.HasPrefix(l, " ") })
		return []string{strings.Join(strings.Fields(strings.Join(lines[max(i, 0):], " ")), " ")}
	}
	var messages []string
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if line != "" && !slices.ContainsFunc(ignoredValidationErrors, func(h string) bool { return strings.Contains(line, h) }) {
			messages = append(messages, line)
		}
	}
	return messages
}
