package kernel

import (
	"context"
	"fmt"

	"pgha/internal/base/nftwatch"
)

// Watch calls onChange after an external change to the gate's table, such as "nft flush ruleset", a restart of the distribution's
// firewall service, or a manual edit. The callback runs in Watch's goroutine and usually calls Install; it is not retried if that
// fails. It may be called spuriously, but never for this Kernel's own writes or for an expiring element.
//
// Watch also calls onChange at the start if the table is incorrect, so no change is missed between Install and Watch. It blocks
// until ctx is done and then returns nil. After an error the table is no longer watched.
func (k *Kernel) Watch(ctx context.Context, onChange func()) error {
	first := true
	check := func() error {
		if first {
			first = false
			if s, err := k.Read(ctx); err != nil || s.Installed {
				return err
			}
		}
		k.log.Warn("the fencing gate is missing or was changed by another process")
		onChange()
		return nil
	}
	if err := nftwatch.Watch(ctx, k.netns, table, k.isOwnChange, check); err != nil {
		return fmt.Errorf("watch gate: %w", err)
	}
	return nil
}

// isOwnChange reports whether portID identifies this Kernel's netlink socket.
func (k *Kernel) isOwnChange(portID uint32) bool {
	return portID != 0 && portID == k.portID.Load()
}
