package perimeter

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/host/ufw"
	"pgha/internal/model/config"
)

// ufwCheckInterval is short because a newly installed ufw blocks the cluster from "ufw enable" until it has pgha's rule.
const ufwCheckInterval = time.Second

// ufwRetryInterval separates attempts to add the rule. An attempt can fail while a ufw command rebuilds the chains.
const ufwRetryInterval = 5 * time.Second

// FollowUFW marks admitted packets while ufw has pgha's rule. It calls addRule if ufw needs the rule, such as after ufw was
// installed or reset.
func (f *Firewall) FollowUFW(ctx context.Context, addRule func(context.Context) error) error {
	var triedAt time.Time
	for f.table != nil {
		f.mu.Lock()
		p := f.applied
		f.mu.Unlock()
		if p != nil && p.Mode != config.FirewallOff && time.Since(triedAt) > ufwRetryInterval && ufw.Host.NeedsRule(p.Ports.Numbers()) {
			triedAt = time.Now()
			if err := addRule(ctx); err != nil {
				f.n.Log.Warn("cannot add the firewall's rule to ufw", "err", err) // scanHost reports the blocked ports
			}
		}
		if has := ufw.Host.HasRule(); f.hasUFWRule.Swap(has) != has {
			f.n.Log.Info("the firewall's rule in ufw changed", "present", has)
			f.Reconcile(ctx)
			f.scanHost(ctx)
		}
		if !poll.Sleep(ctx, ufwCheckInterval) {
			return nil
		}
	}
	return nil
}
