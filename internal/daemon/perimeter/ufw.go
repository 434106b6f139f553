package perimeter

import (
	"context"
	"time"

	"pgha/internal/host/ufw"
	"pgha/internal/model/config"
)

// ufwCheckInterval is short because a newly installed ufw blocks the cluster from "ufw enable" until it has pgha's rule.
const ufwCheckInterval = time.Second

// FollowUFW marks admitted packets while ufw has pgha's rule. It calls addRule if ufw needs the rule, such as after ufw was
// installed or reset.
func (f *Firewall) FollowUFW(ctx context.Context, addRule func(context.Context) error) error {
	var failedAt time.Time
	for f.table != nil {
		f.mu.Lock()
		p := f.applied
		f.mu.Unlock()
		if p != nil && p.Mode != config.FirewallOff && time.Since(failedAt) > hostScanInterval && ufw.Host.NeedsRule(p.Ports.Numbers()) {
			if err := addRule(ctx); err != nil {
				failedAt = time.Now()
				f.n.Log.Warn("cannot add the firewall's rule to ufw", "err", err) // scanHost reports the blocked ports
			}
		}
		if has := ufw.Host.HasRule(); f.hasUFWRule.Swap(has) != has {
			f.n.Log.Info("the firewall's rule in ufw changed", "present", has)
			f.Reconcile(ctx)
			f.scanHost(ctx)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(ufwCheckInterval):
		}
	}
	return nil
}
