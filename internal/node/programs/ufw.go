package programs

import (
	"context"

	"pgha/internal/model/config"
)

// hostUFW is the host task that adds pgha's rule to ufw.
const hostUFW = "ufw"

// AddUFWRule adds pgha's rule to ufw from outside the sandbox, also on a witness.
func AddUFWRule(ctx context.Context, p config.Paths, binary string) error {
	ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
	defer cancel()
	return runOutsideSandbox(ctx, p, binary, hostUFW)
}
