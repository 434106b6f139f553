//go:build integration || full

package haproxy

import (
	"context"
	"fmt"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestHealthFailsWhilePrimaryIsUnreachable(t *testing.T) {
	t.Parallel()
	p, _, n1, n2 := startProxyWithPair(t)
	await := func(marked string, writes, reads int) {
		t.Helper()
		want := [...]int{writes, writes, reads, reads}
		wait.ForSuccess(t, fmt.Sprint("/lb, /rw, /lb/ro and /ro to be ", want), func(ctx context.Context) error {
			must.Succeed(t, p.runtime.ClearUnreachable(ctx))
			must.Succeed(t, p.runtime.MarkUnreachable(ctx, marked))
			if got := [...]int{p.health(t, "/lb"), p.health(t, "/rw"), p.health(t, "/lb/ro"), p.health(t, "/ro")}; got != want {
				return fmt.Errorf("they are %v", got)
			}
			return nil
		})
	}
	await("n1", 503, 200)
	await("n2", 200, 200)
	n2.role.Store(roleNone)
	await("n1", 503, 503)
	n1.role.Store(roleNone)
	n2.role.Store(rolePrimary)
	await("n1", 200, 200)
}
