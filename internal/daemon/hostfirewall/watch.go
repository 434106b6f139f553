package hostfirewall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/remedy"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/advice"
)

const (
	// driftWindow is the period in which minReportedDrifts repairs of the table become a problem.
	driftWindow       = 10 * time.Minute
	minReportedDrifts = 3
	// hostScanInterval is how often sshd's ports and other firewalls are checked.
	hostScanInterval    = 30 * time.Second
	failureScanInterval = 5 * time.Second
)

// Watch restores the ruleset as soon as another program removes it.
func (f *Firewall) Watch(ctx context.Context) error {
	if f.table == nil {
		return nil
	}
	f.n.RunWithRestart(ctx, api.CodeFirewallWatch, func(ctx context.Context) error {
		return f.table.Watch(ctx, func() {
			f.mu.Lock()
			f.verifiedAt = time.Time{}
			f.mu.Unlock()
			f.Reconcile(ctx)
		})
	})
	return nil
}

func (f *Firewall) hasTable() bool { return f.table != nil }

func (f *Firewall) runScan(ctx context.Context) error {
	f.scanHost(ctx)
	return nil
}

// scanHost checks for a changed sshd port, which must not be blocked, and reports other firewalls that block traffic which pgha allows.
func (f *Firewall) scanHost(ctx context.Context) {
	if f.needsSSHDetection() {
		f.refreshSSHPorts(ctx)
	}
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
	others, err := firewall.DetectOthers(ctx, *applied, f.n.Config.Address)
	if err != nil {
		f.n.ProblemContext(ctx, api.CodeOtherFirewall, err)
		return
	}
	f.mu.Lock()
	f.otherFirewalls = others
	repairs := len(slices.DeleteFunc(slices.Clone(f.driftRepairs), func(t time.Time) bool { return time.Since(t) > driftWindow }))
	f.mu.Unlock()
	if ctx.Err() == nil {
		f.n.RecordCondition(describeBlocker(others, f.n.Config.Ports))
	}
	f.n.ProblemContext(ctx, api.CodeFirewallDrift, repeatedDriftError(repairs))
}

// refreshSSHPorts updates sshd's ports. A detection failure is stored in f.sshErr.
func (f *Firewall) refreshSSHPorts(ctx context.Context) {
	sockets, err := host.Sockets()
	inputs := describeSSHInputs(sshConfigDir, sockets) // first, so that a concurrent change causes another detection
	detected := detectSSH(ctx, sockets)
	if ctx.Err() != nil {
		return // the result is incomplete
	}
	detected.err = errors.Join(detected.err, err)
	pghaPorts := firewallPorts(f.n.Config.Ports).Numbers()
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.sshPorts
	if known == nil { // use the ports that an earlier daemon saved
		var saved firewall.Policy
		if err := fsx.ReadJSON(f.n.Paths.FirewallBoot(), &saved); err == nil {
			known = saved.SSH
		}
	}
	f.sshInputs, f.sshDetectedAt = inputs, time.Now()
	f.sshFound = detected.found
	f.sshPorts, f.sshErr = decideSSHPorts(detected, known, pghaPorts, sockets)
}

// describeBlocker reports the first other firewall that blocks ports which pgha opens. The error is nil if there is none.
func describeBlocker(others []firewall.Other, ports cluster.Ports) (api.Condition, error) {
	c := api.Condition{Code: api.CodeOtherFirewall}
	for _, o := range others {
		if len(o.BlockedPorts) == 0 {
			continue
		}
		if slices.Contains(o.BlockedPorts, ports.API) || slices.Contains(o.BlockedPorts, ports.EtcdPeer) {
			c = c.Involving(advice.InvolvesMembers)
		}
		message := fmt.Sprintf("%s blocks the ports %s", o.Name, formatPorts(o.BlockedPorts))
		if o.Outgoing {
			message = fmt.Sprintf("%s blocks outgoing packets for the ports %s", o.Name, formatPorts(o.BlockedPorts))
		}
		command, isTemporary := o.Command()
		switch {
		case command == "":
			c.Remedy = "pgha firewall show explains what to do"
		case isTemporary:
			message += "; open them now, and also in the file that loads those rules, or a reboot blocks them again"
		}
		return c, remedy.With(errors.New(message), command)
	}
	return c, nil
}

// scanSooner shortens the interval of the scan while another firewall blocks ports, or may be why a member does not answer.
func (f *Firewall) scanSooner() time.Duration {
	if f.n.Peers.UnreachableCount() > 0 || f.n.Conditions().Has(api.CodeOtherFirewall) {
		return failureScanInterval
	}
	return 0
}

func repeatedDriftError(count int) error {
	if count < minReportedDrifts {
		return nil
	}
	return fmt.Errorf("another process changed or removed pgha's table %d times within %s, and it was restored each time: "+
		"find the job that runs nft flush ruleset or restarts nftables.service", count, driftWindow)
}
