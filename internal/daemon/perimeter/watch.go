package perimeter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/host/firewall"
	"pgha/internal/model/config"
)

const (
	// healedWithin and healedOften say when it is worth telling that the table has to
	// be put back again and again.
	healedWithin = 10 * time.Minute
	healedOften  = 3
	// surveyEvery is how often the host is looked at for what the firewall follows:
	// sshd's ports and other firewalls.
	surveyEvery = 30 * time.Second
)

// Watch puts the ruleset back as soon as somebody else removes it.
func (f *Firewall) Watch(ctx context.Context) error {
	if f.table == nil {
		return nil
	}
	f.n.RunWithRestart(ctx, api.CodeFirewallWatch, func(ctx context.Context) error {
		return f.table.Watch(ctx, func() {
			f.mu.Lock()
			f.compared = time.Time{}
			f.mu.Unlock()
			f.Follow(ctx)
		})
	})
	return nil
}

// Run ends trials in time and follows what changes on the host.
func (f *Firewall) Run(ctx context.Context) error {
	t := time.NewTicker(500 * time.Millisecond)
	defer t.Stop()
	f.survey(ctx)
	for surveyed := time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		if f.watchLogins() {
			f.Follow(ctx)
		}
		if time.Since(surveyed) > surveyEvery {
			f.survey(ctx)
			surveyed = time.Now()
		}
	}
}

// survey looks at the host: an sshd that moves must not be shut out, and another
// firewall that keeps from us what we let in must be told of.
func (f *Firewall) survey(ctx context.Context) {
	if f.table == nil {
		return
	}
	f.surveySSH(ctx)
	f.mu.Lock()
	applied, sshErr := f.applied, f.sshErr
	f.mu.Unlock()
	if applied == nil {
		return
	}
	if applied.Mode != config.FirewallHost {
		sshErr = nil // SSH is left alone
	}
	f.n.ProblemContext(ctx, api.CodeSSH, sshErr)
	others, err := firewall.Coexisting(ctx, *applied, f.n.Config.Address)
	if err != nil {
		f.n.ProblemContext(ctx, api.CodeOtherFirewall, err)
		return
	}
	f.mu.Lock()
	f.others = others
	healed := len(slices.DeleteFunc(slices.Clone(f.healed), func(t time.Time) bool { return time.Since(t) > healedWithin }))
	f.mu.Unlock()
	f.n.ProblemContext(ctx, api.CodeOtherFirewall, shutByOthers(others))
	f.n.ProblemContext(ctx, api.CodeFirewallDrift, healedTooOften(healed))
}

// surveySSH looks where sshd listens. What it cannot see is an error of f.
func (f *Firewall) surveySSH(ctx context.Context) {
	sockets, err := host.Sockets()
	seen := lookForSSH(ctx, sockets)
	if ctx.Err() != nil {
		return // cut short: it says nothing
	}
	seen.err = errors.Join(seen.err, err)
	ours := guarded(f.n.Config.Ports).Numbers()
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.ssh
	if known == nil { // what an earlier daemon knew
		var kept firewall.Policy
		if err := fsx.ReadJSON(f.n.Paths.FirewallBoot(), &kept); err == nil {
			known = kept.SSH
		}
	}
	f.sshFound = seen.found
	f.ssh, f.sshErr = sshPortsNow(seen, known, ours, sockets)
}

// shutByOthers tells of other firewalls that keep out whom pgha's lets in.
func shutByOthers(others []firewall.Other) error {
	var errs []error
	for _, o := range others {
		if len(o.Blocks) > 0 {
			errs = append(errs, fmt.Errorf("%s keeps the ports %s shut, which pgha's firewall opens: pgha firewall show says what to do",
				o.Name, portsText(o.Blocks)))
		}
	}
	return errors.Join(errs...)
}

func healedTooOften(times int) error {
	if times < healedOften {
		return nil
	}
	return fmt.Errorf("pgha's table was changed or removed by somebody else %d times within %s, and put back each time: find out who runs nft flush ruleset or restarts nftables.service", times, healedWithin)
}
