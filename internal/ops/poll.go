package ops

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/node"
)

// PollFunc checks the condition of [PollUntil]. Its text continues a line that starts with "waiting"; "" reports nothing.
type PollFunc func(context.Context) (waitingFor string, done bool, err error)

// PollUntil calls poll at each interval until it is done or fails, and reports each change of its text. action prefixes the error
// if ctx expires.
func PollUntil(ctx context.Context, steps Steps, interval time.Duration, action string, poll PollFunc) error {
	for reported := ""; ; {
		waitingFor, done, err := poll(ctx)
		if done || err != nil {
			return err
		}
		if waitingFor != "" && waitingFor != reported {
			reported = waitingFor
			steps.Report("waiting %s", waitingFor)
		}
		if !node.Sleep(ctx, interval) {
			return fmt.Errorf("%s: %w", action, context.Cause(ctx))
		}
	}
}
