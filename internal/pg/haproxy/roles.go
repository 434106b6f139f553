package haproxy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// RoleTTL is how long [Runtime.VouchFor] lasts. It bounds the time for which a dead or hung pgha keeps Patroni from being asked.
const RoleTTL = 3 * time.Second

// relayPrefix begins the names of the backends that only carry health checks.
const relayPrefix = "relay_"

// The template has the same table and values.
const (
	roleTable            = "fe_check"
	roleOwner, roleOther = 1, 2
)

// VouchFor makes the health checks find owner as the only primary for RoleTTL, without asking Patroni. Whether the others are
// replicas is still checked. It fails while HAProxy has the configuration of an older pgha.
func (r Runtime) VouchFor(ctx context.Context, owner string, others []string) error {
	var commands []string
	for _, name := range append(slices.Clone(others), owner) { // the owner last, so that there are never two
		if !namePattern.MatchString(name) {
			return fmt.Errorf("server name %q is not valid", name)
		}
		role := roleOther
		if name == owner {
			role = roleOwner
		}
		commands = append(commands, fmt.Sprintf("set table %s key %s data.gpt0 %d", roleTable, name, role))
	}
	if err := r.exec(ctx, strings.Join(commands, "; ")); err != nil {
		return fmt.Errorf("answer the health checks of the primary: %w", err)
	}
	return nil
}

// StopVouching ends [Runtime.VouchFor] early.
func (r Runtime) StopVouching(ctx context.Context) error {
	if err := r.exec(ctx, "clear table "+roleTable); err != nil {
		return fmt.Errorf("leave the health checks to Patroni: %w", err)
	}
	return nil
}
