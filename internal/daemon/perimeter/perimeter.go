package perimeter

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
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/host/firewall"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

const (
	// liveFor is how long SSH stays open to whom a change would shut out while he is
	// logged in. The kernel ends it, whatever becomes of the daemon.
	liveFor = 15 * time.Minute
	// compareEvery is how often the table is read back when nobody has told of a
	// change to it.
	compareEvery = 10 * time.Second
)

// Why the table was written.
const (
	wroteAtStart = "start"
	wrotePolicy  = "policy" // the roster, the settings or the host have changed
	wroteDrift   = "drift"  // somebody else had changed it
)

// Firewall lets into this host whom the roster and the settings name.
type Firewall struct {
	n      *node.Node
	log    *slog.Logger
	former func() []netip.Addr
	table  *firewall.Firewall // nil: it is off

	beginning sync.Mutex // one trial begins at a time

	mu        sync.Mutex // also held over every write of the table
	applied   *firewall.Policy
	compared  time.Time    // when it was last seen to be in the kernel; zero: look
	trial     *trial       // nil: none
	live      []netip.Addr // peers of SSH sessions when the last trial began
	liveUntil time.Time
	cameAnew  bool     // somebody has, by SSH, since the last trial began
	ssh       []uint16 // sshd's ports
	sshFound  bool     // there is an sshd
	sshErr    error    // why there may be more of its ports
	others    []firewall.Other
	written   map[string]uint64 // by why
	healed    []time.Time       // lately
	returned  string            // how the last trial ended, unless it was confirmed
}

// New makes the firewall of a node. former are the addresses of members of past
// generations, who may ask what became of them; log is for those who name themselves.
func New(n *node.Node, log *slog.Logger, former func() []netip.Addr) *Firewall {
	return &Firewall{n: n, log: log, former: former}
}

// Open prepares the firewall, or takes it away where it is off, and goes on with a trial
// that an earlier daemon has begun.
func (f *Firewall) Open(ctx context.Context) error {
	err := f.open(ctx)
	if err == nil {
		f.loadTrial() // who was logged in when it began counts, not who is now
	}
	return err
}

func (f *Firewall) open(ctx context.Context) error {
	table, err := firewall.New(f.log)
	if f.n.Config.Firewall.Mode != config.FirewallOff {
		if err != nil {
			return fmt.Errorf("open nftables: %w", err)
		}
		f.table = table
		f.surveySSH(ctx)
		f.spareSessions()
		return nil
	}
	if err == nil {
		err = table.Remove(ctx)
	}
	if err != nil { // it may be off because this host has no nftables
		f.n.Log.Warn("cannot make sure that the firewall's table is gone", "err", err)
	}
	return f.keepForBoot(firewall.Policy{Mode: config.FirewallOff})
}

// spareSessions lets whoever is logged in while this host is shut for the first
// time, as when it joins a cluster that shuts its hosts, come again for a while.
func (f *Firewall) spareSessions() {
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
	f.live, f.liveUntil = peersOf(sockets, f.ssh), time.Now().Add(liveFor)
}

// Follow has the kernel let in whom the roster and the settings name.
func (f *Firewall) Follow(ctx context.Context) {
	f.n.ProblemContext(ctx, api.CodeFirewall, f.Enforce(ctx))
}

// Enforce applies the firewall rules of the current settings, or of the change on trial.
func (f *Firewall) Enforce(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.n.World() // under the lock, so that no older one comes last
	over, ended := f.trial.ended(w.Settings, sinceBoot())
	if ended {
		f.trial = nil
	}
	if f.table == nil { // it may keep another node's trial
		if ended {
			f.end(over)
		}
		return nil
	}
	p, badRules := policyOf(f.input(w))
	p, unfit := withFitRules(p)
	err := f.write(ctx, p)
	if err != nil && len(p.Extra) > 0 && f.applied == nil {
		// pgha's own ports must not stand open for a rule that the kernel refuses.
		p.Extra = nil
		if f.write(ctx, p) == nil {
			err = fmt.Errorf("the firewall stands without your rules: %w", err)
		}
	}
	switch {
	case ended && f.applied != nil && fsx.SameJSON(*f.applied, p):
		f.end(over)
		err = errors.Join(err, f.keepForBoot(p)) // it was not kept while it was tried
	case ended: // not before its rules are gone
		f.trial = over.trial
	}
	return errors.Join(err, badRules, unfit)
}

// write writes the table unless it is as it should be. f.mu is held.
func (f *Firewall) write(ctx context.Context, p firewall.Policy) error {
	why := wrotePolicy
	switch {
	case f.applied == nil:
		why = wroteAtStart
	case fsx.SameJSON(*f.applied, p):
		if f.trial == nil && time.Since(f.compared) < compareEvery {
			return nil
		}
		ok, err := f.table.InSync(ctx)
		if err == nil && ok && f.trial == nil {
			f.compared = time.Now()
			return f.keepForBoot(p) // what was on trial may have been confirmed
		}
		if err != nil || ok {
			return err
		}
		why = wroteDrift
	}
	f.compared = time.Time{}
	if err := f.table.Apply(ctx, p); err != nil {
		return err
	}
	f.applied = &p
	if f.written == nil {
		f.written = map[string]uint64{}
	}
	f.written[why]++
	if why == wroteDrift {
		f.healed = append(slices.DeleteFunc(f.healed, func(t time.Time) bool { return time.Since(t) > healedWithin }), time.Now())
	}
	if f.trial == nil {
		return f.keepForBoot(p)
	}
	return nil
}

// keepForBoot keeps the policy by which the host is shut from its next boot until
// the daemon is up. A change on trial is none: after a reboot it is gone.
func (f *Firewall) keepForBoot(p firewall.Policy) error {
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

// Boot shuts the node's ports from its boot until the daemon is up, as the
// daemon has last kept it, unless pgha's table is there already. It is what
// pgha-firewall.service runs.
func Boot(ctx context.Context, paths config.Paths, log *slog.Logger) error {
	var p firewall.Policy
	err := fsx.ReadJSON(paths.FirewallBoot(), &p)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it is off, or this is no node
	}
	if err != nil {
		return fmt.Errorf("read firewall for the boot: %w", err)
	}
	fw, err := firewall.New(log)
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	_, err = fw.Boot(ctx, p)
	return err
}
