package ops

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/node"
)

// Look is one look of [Until]: what is still waited for, as a sentence goes on after
// "waiting", or "" if that need not be told.
type Look func(context.Context) (waits string, done bool, err error)

// Until looks every pause until it is done, and tells what it waits for when that is
// another than before. what is the whole, for the error when the time is over.
func Until(ctx context.Context, tell Steps, pause time.Duration, what string, look Look) error {
	for said := ""; ; {
		waits, done, err := look(ctx)
		if done || err != nil {
			return err
		}
		if waits != "" && waits != said {
			said = waits
			tell.Say("waiting %s", waits)
		}
		if !node.Sleep(ctx, pause) {
			return fmt.Errorf("%s: %w", what, context.Cause(ctx))
		}
	}
}
