package firewall

import (
	"context"
	"fmt"

	"pgha/internal/base/nftwatch"
)

// Watch calls onForeignChange whenever the kernel's table no longer matches the last Apply or Remove, such as after "nft flush
// ruleset", a restart of the distribution's firewall service, or a manual edit. The callback runs in Watch's goroutine and
// usually calls Apply; it is not retried if that fails. This Firewall's own writes are never reported.
//
// Watch also compares once at the start, so a change between Apply and Watch is not missed. It blocks until ctx is canceled and
// then returns nil. After an error the table is no longer watched.
func (f *Firewall) Watch(ctx context.Context, onForeignChange func()) error {
	first := true
	checkDrift := func() error {
		if first {
			first = false
			if !f.isApplied() {
				return nil
			}
		}
		diff, err := f.drift(ctx)
		if err == nil && diff != "" {
			f.log.Warn("firewall table was changed by another process", "difference", diff)
			onForeignChange()
		}
		return err
	}
	if err := nftwatch.Watch(ctx, f.netns, table, nil, checkDrift); err != nil {
		return fmt.Errorf("watch firewall: %w", err)
	}
	return nil
}

func (f *Firewall) isApplied() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied != nil
}
