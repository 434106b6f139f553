package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"

	"pgha/internal/base/run"
)

// RunOutside runs a program as root in a transient unit, outside pgha's sandbox, and waits for it to exit. Its output goes to the
// file at output and, on failure, into the error. It fails if the unit is already running. If ctx is done first, the program
// keeps running. It returns ErrNoSystemd without systemd.
func RunOutside(ctx context.Context, unit, description, output string, argv ...string) error {
	return withConn(ctx, func(conn *dbus.Conn) error {
		// Despite its name, the library's uncleanIsFailure makes systemd ignore failures.
		const ignoreFailure = false
		start := func(ctx context.Context, name, _ string, done chan<- string) (int, error) {
			return conn.StartTransientUnitContext(ctx, name, "fail", []dbus.Property{
				dbus.PropDescription(description), dbus.PropType("oneshot"), dbus.PropExecStart(argv, ignoreFailure),
				{Name: "CollectMode", Value: godbus.MakeVariant("inactive-or-failed")},
				{Name: "StandardOutputFileToTruncate", Value: godbus.MakeVariant(output)},
				{Name: "StandardError", Value: godbus.MakeVariant("inherit")},
			}, done)
		}
		err := runJob(ctx, start, "run", unit)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if text, rerr := os.ReadFile(output); rerr == nil && len(text) > 0 {
			return errors.New(findFailure(string(text)))
		}
		return fmt.Errorf("run %s outside of the sandbox: %w", argv[0], err)
	})
}

// findFailure returns the error that pgha printed last, without the progress of apt before it. Other output is only excerpted.
func findFailure(output string) string {
	const prefix, maxBytes = "\npgha: ", 4096
	output = "\n" + output
	start := strings.LastIndex(output, prefix)
	if start < 0 || len(output)-start > maxBytes {
		return run.Excerpt(output)
	}
	return strings.TrimSpace(output[start+len(prefix):])
}
