package haproxy

import (
	"context"
	"fmt"
	"time"
)

// UnreachableTTL is how long [Runtime.MarkUnreachable] lasts, so that a dead pgha does not keep its node out of a load balancer's pool.
const UnreachableTTL = 15 * time.Second

// The template has the same table.
const unreachableTable = "fe_health"

// MarkUnreachable makes the health endpoint answer, while server is the primary, as if there had long been none. Routing is unchanged.
func (r Runtime) MarkUnreachable(ctx context.Context, server string) error {
	if !namePattern.MatchString(server) {
		return fmt.Errorf("server name %q is not valid", server)
	}
	if err := r.exec(ctx, "set table "+unreachableTable+" key "+server+" data.gpt0 1"); err != nil {
		return fmt.Errorf("make /lb fail: %w", err)
	}
	return nil
}

// ClearUnreachable ends [Runtime.MarkUnreachable] early.
func (r Runtime) ClearUnreachable(ctx context.Context) error {
	if err := r.exec(ctx, "clear table "+unreachableTable); err != nil {
		return fmt.Errorf("let /lb succeed: %w", err)
	}
	return nil
}

// Grace returns how long /lb succeeds while clients wait for a primary. It exceeds a failover.
func Grace(profile string) time.Duration {
	return time.Duration(Config{Profile: profile}.timers().graceSeconds()) * time.Second
}
