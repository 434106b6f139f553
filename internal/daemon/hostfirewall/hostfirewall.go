package hostfirewall

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/host/firewall"
	"pgha/internal/host/ufw"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

const (
	// sshGracePeriod is how long SSH stays open to logged-in clients that a change would block. The kernel expires it, even
	// without the daemon.
	sshGracePeriod = 15 * time.Minute
	// driftCheckInterval is how often the table is read back without a change notification.
	driftCheckInterval = 10 * time.Second
)

// Reasons for writing the table.
const (
	reasonStart  = "start"
	reasonPolicy = "policy" // the member list, the settings or the host changed
	reasonDrift  = "drift"  // another program changed the table
)

// Firewall restricts access to this host according to the member list and the settings.
type Firewall struct {
	n      *node.Node
	log    *slog.Logger
	former func() []netip.Addr
	table  *firewall.Firewall // nil if the firewall is off

	trialStartMu sync.Mutex
	hasUFWRule   atomic.Bool

	mu             sync.Mutex // also held over every write of the table
	applied        *firewall.Policy
	verifiedAt     time.Time    // when applied last matched the kernel; zero forces a check
	trial          *trial       // nil if none
	graceAddrs     []netip.Addr // SSH clients at the start of the last trial
	graceUntil     time.Time
	sawNewLogin    bool // by SSH, since the last trial started
	sshPorts       []uint16
	sshFound       bool   // there is an sshd
	sshErr         error  // why sshPorts may be incomplete
	sshInputs      string // see describeSSHInputs
	sshDetectedAt  time.Time
	otherFirewalls []firewall.Other
	containers     []containerNetwork
	writeCounts    map[string]uint64 // by reason
	driftRepairs   []time.Time       // within driftWindow
	lastRollback   string            // how the last trial ended, unless it was confirmed
}

// New returns the firewall of a node. former returns the addresses of members of past generations, which may query their status.
// log must have no "component" attribute.
func New(n *node.Node, log *slog.Logger, former func() []netip.Addr) *Firewall {
	return &Firewall{n: n, log: log, former: former}
}

// Open prepares the firewall, or removes its table if it is off, and resumes a trial that an earlier daemon started.
func (f *Firewall) Open(ctx context.Context) error {
	err := f.openTable(ctx)
	if err == nil {
		f.loadTrial() // the sessions at the trial's start override the current ones
	}
	return err
}

func (f *Firewall) openTable(ctx context.Context) error {
	table, err := firewall.New(f.log)
	if f.n.Config.Firewall.Mode != config.FirewallOff {
		if err != nil {
			return fmt.Errorf("open nftables: %w", err)
		}
		f.table = table
		f.hasUFWRule.Store(ufw.Host.HasRule())
		f.refreshSSHPorts(ctx)
		f.grantSSHGrace()
		return nil
	}
	if err == nil {
		err = table.Remove(ctx)
	}
	if err != nil { // it may be off because this host has no nftables
		f.n.Log.Warn("cannot make sure that the firewall's table is gone", "err", err)
	}
	return f.saveBootPolicy(firewall.Policy{Mode: config.FirewallOff})
}

// grantSSHGrace lets current SSH clients reconnect for a while when host mode first applies, such as on joining a cluster that uses it.
func (f *Firewall) grantSSHGrace() {
	var before firewall.Policy
	if err := fsx.ReadJSON(f.n.Paths.FirewallBoot(), &before); err == nil && before.Mode == config.FirewallHost {
		return
	}
	sockets, err := host.Sockets()
	if err != nil {
		f.n.Log.Warn("cannot see who is logged in", "err", err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.graceAddrs, f.graceUntil = remoteAddrs(sockets, f.sshPorts), time.Now().Add(sshGracePeriod)
}

// Reconcile applies the rules that follow from the member list and the settings.
func (f *Firewall) Reconcile(ctx context.Context) {
	f.n.ProblemContext(ctx, api.CodeFirewall, f.Enforce(ctx))
}

// Enforce applies the firewall rules of the current settings, or of the change on trial.
func (f *Firewall) Enforce(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.n.World() // under the lock, so that an older World is never applied last
	over, ended := f.trial.outcome(w.Settings, bootTimeNow())
	if ended {
		f.trial = nil
	}
	if f.table == nil { // it may still store another node's trial
		if ended {
			f.finishTrial(over)
		}
		return nil
	}
	p, badRules := buildPolicy(f.collectInput(w))
	p, unfit := dropInvalidRules(p)
	err := f.syncTable(ctx, p)
	if err != nil && len(p.Extra) > 0 && f.applied == nil {
		// A rule that the kernel rejects must not leave pgha's own ports unprotected.
		p.Extra = nil
		if f.syncTable(ctx, p) == nil {
			err = fmt.Errorf("the firewall is active without your rules: %w", err)
		}
	}
	switch {
	case ended && f.applied != nil && fsx.SameJSON(*f.applied, p):
		f.finishTrial(over)
		err = errors.Join(err, f.saveBootPolicy(p)) // not saved during the trial
	case ended: // keep the trial until its rules are gone
		f.trial = over.trial
	}
	return errors.Join(err, badRules, unfit)
}

// syncTable writes the table unless it already matches p. f.mu must be held.
func (f *Firewall) syncTable(ctx context.Context, p firewall.Policy) error {
	reason := reasonPolicy
	switch {
	case f.applied == nil:
		reason = reasonStart
	case fsx.SameJSON(*f.applied, p):
		if f.trial == nil && time.Since(f.verifiedAt) < driftCheckInterval {
			return nil
		}
		ok, err := f.table.InSync(ctx)
		if err == nil && ok && f.trial == nil {
			f.verifiedAt = time.Now()
			return f.saveBootPolicy(p) // a trial may just have been confirmed
		}
		if err != nil || ok {
			return err
		}
		reason = reasonDrift
	}
	f.verifiedAt = time.Time{}
	if err := f.table.Apply(ctx, p); err != nil {
		return err
	}
	f.applied = &p
	if f.writeCounts == nil {
		f.writeCounts = map[string]uint64{}
	}
	f.writeCounts[reason]++
	if reason == reasonDrift {
		f.driftRepairs = append(slices.DeleteFunc(f.driftRepairs, func(t time.Time) bool { return time.Since(t) > driftWindow }),
			time.Now())
	}
	if f.trial == nil {
		return f.saveBootPolicy(p)
	}
	return nil
}

// saveBootPolicy saves the policy that applies from the next boot until the daemon starts. A trial's policy is never saved, so a
// reboot rolls it back.
func (f *Firewall) saveBootPolicy(p firewall.Policy) error {
	path := f.n.Paths.FirewallBoot()
	var err error
	if p.Mode == config.FirewallOff {
		if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	} else {
		var old firewall.Policy
		if fsx.ReadJSON(path, &old) == nil && fsx.SameJSON(old, p) {
			return nil
		}
		err = fsx.WriteJSON(path, p, 0o600)
	}
	if err != nil {
		return fmt.Errorf("keep firewall for the next boot: %w", err)
	}
	return nil
}

// ApplyBootPolicy applies the last saved policy to protect the host until the daemon starts, unless pgha's table already exists.
// pgha-firewall.service runs it.
func ApplyBootPolicy(ctx context.Context, paths config.Paths, log *slog.Logger) error {
	var p firewall.Policy
	err := fsx.ReadJSON(paths.FirewallBoot(), &p)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the firewall is off, or this host is not a node
	}
	if err != nil {
		return fmt.Errorf("read firewall for the boot: %w", err)
	}
	fw, err := firewall.New(log)
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	_, err = fw.ApplyBoot(ctx, p)
	return err
}
