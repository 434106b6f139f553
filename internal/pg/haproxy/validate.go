package haproxy

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"pgha/internal/base/run"
)

// Validate runs HAProxy's check on the configuration file at path and its certificates. The error includes HAProxy's alerts.
func Validate(ctx context.Context, bin, path string) error {
	out, err := run.Command(ctx, bin, "-c", "-f", path).CombinedOutput()
	if err == nil {
		return nil
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return fmt.Errorf("validate %s: run %s: %w", path, bin, err)
	}
	var alerts []string
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		// Skip notices and the final summary alert.
		if _, alert, ok := strings.Cut(line, "[ALERT]"); ok && !strings.Contains(line, "Fatal errors found") {
			_, message, _ := strings.Cut(alert, " : ")
			alerts = append(alerts, strings.TrimSpace(message))
		}
	}
	if len(alerts) == 0 {
		return fmt.Errorf("validate %s: run %s: %w: %s", path, bin, err, run.Excerpt(string(out)))
	}
	return fmt.Errorf("validate %s: %s", path, run.Excerpt(strings.Join(alerts, "\n")))
}
