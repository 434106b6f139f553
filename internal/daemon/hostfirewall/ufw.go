package hostfirewall

import (
	"context"
	"time"

	"pgha/internal/host/ufw"
	"pgha/internal/model/config"
)

// ufwCheckInterval is short because a newly installed ufw blocks the cluster from "ufw enable" until it has pgha's rule.
const ufwCheckInterval = time.Second

// ufwRetryInterval separates attempts to add the rule. An attempt can fail while a ufw command rebuilds the chains.
const ufwRetryInterval = 5 * time.Second

// ufwFollower is the job that marks admitted packets while ufw has pgha's rule.
type ufwFollower struct {
	firewall *Firewall
	// addRule is called if ufw needs the rule, such as after ufw was installed or reset.
	addRule func(context.Context) error
	triedAt time.Time
}

func (u *ufwFollower) run(ctx context.Context) error {
	f := u.firewall
	f.mu.Lock()
	p := f.applied
	f.mu.Unlock()
	if p != nil && p.Mode != config.FirewallOff && time.Since(u.triedAt) > ufwRetryInterval && ufw.Host.NeedsRule(p.Ports.Numbers()) {
		u.triedAt = time.Now()
		if err := u.addRule(ctx); err != nil {
			f.n.Log.Warn("cannot add the firewall's rule to ufw", "err", err) // scanHost reports the blocked ports
		}
	}
	if has := ufw.Host.HasRule(); f.hasUFWRule.Swap(has) != has {
		f.n.Log.Info("the firewall's rule in ufw changed", "present", has)
		f.Reconcile(ctx)
		f.scanHost(ctx)
	}
	return nil
}
