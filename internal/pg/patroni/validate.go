package patroni

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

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
	out, err := runPython(ctx, patroniBin, runProgram, patroniBin, "--validate-config", yamlPath)
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &exit):
		return err // the configuration is not at fault
	case exit.ExitCode() != 1:
		return fmt.Errorf("validate %s: run %s: %w", yamlPath, patroniBin, err)
	}
	if messages := validationErrors(out.Stdout + "\n" + out.Stderr); len(messages) > 0 {
		return fmt.Errorf("validate %s: %s", yamlPath, strings.Join(messages, "; "))
	}
	return nil
}

// validationErrors returns the lines of the validator's output that are not ignored. A traceback yields one message.
func validationErrors(out string) []string {
	if strings.Contains(out, traceback) {
		return []string{run.Excerpt(out)}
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
