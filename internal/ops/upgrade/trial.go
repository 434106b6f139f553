package upgrade

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
	"pgha/systemd"
)

// trialEvery is how often a new version looks whether it has proved itself.
const trialEvery = 250 * time.Millisecond

// health looks at the parts of this node.
func (n *Upgrades) health() health {
	h := health{Problems: slices.Sorted(maps.Keys(n.Problems())), Children: map[string]int{}}
	if n.Config.Role != cluster.RoleData {
		return h
	}
	ps := n.host.Programs
	for _, p := range []*supervisor.Process{ps.Patroni, ps.HAProxy} {
		// Patroni's program may run for a moment that the new version cannot start.
		if st := p.Status(); st.State == supervisor.Running && st.Health.Err == "" && !st.Health.Checked.IsZero() {
			h.Children[st.Name] = st.PID
		}
	}
	switch p := n.host.Watcher().Latest(); p.Kind {
	case postgres.Primary:
		h.Postgres, h.Postmaster = api.Primary, p.PID
	case postgres.Recovery:
		h.Postgres, h.Postmaster = api.Replica, p.PID
	}
	return h
}

// trialObservation is what decideTrial looks at.
type trialObservation struct {
	before, now health
	etcd        bool // its member has a leader, and is none that only learns
	read        bool // a round was done on the cluster's state, read by this version
	owner, open bool // of the gate
	elapsed     time.Duration
	texts       map[string]string // of the problems now, by part
}

type trialAction int

const (
	trialWait trialAction = iota
	trialConfirm
	trialBack
)

// decideTrial says what becomes of a new version, with what is missing.
func decideTrial(o trialObservation) (trialAction, string) {
	missing := ""
	switch {
	case !o.etcd:
		missing = "its etcd member has no leader"
	case !o.read:
		missing = "it has not read the cluster's state"
	}
	for _, name := range slices.Sorted(maps.Keys(o.before.Children)) {
		if missing == "" && o.now.Children[name] == 0 {
			missing = name + " does not run"
		}
	}
	switch {
	case missing != "":
	case o.before.Postgres != "" && o.now.Postgres == "":
		missing = "PostgreSQL does not answer"
	case o.owner && o.now.Postgres == api.Primary && !o.open:
		missing = "the gate is shut"
	default:
		for _, p := range o.now.Problems {
			if !slices.Contains(o.before.Problems, p) {
				missing = "there is a problem with its " + p + api.Because(o.texts[p])
				break
			}
		}
	}
	switch {
	case missing == "":
		return trialConfirm, ""
	case o.elapsed > trialTime:
		return trialBack, fmt.Sprintf("%s, %s after its start", missing, trialTime)
	}
	return trialWait, missing
}

// observeTrial looks at this node as the version on trial finds it. first is when
// it first read the cluster's state, for the next look.
func (n *Upgrades) observeTrial(ctx context.Context, t *trial, start time.Time, first *time.Time) trialObservation {
	now := n.health()
	hosts := n.host.HostProblems()
	now.Problems = slices.DeleteFunc(now.Problems, func(part string) bool { return slices.Contains(hosts, part) })
	o := trialObservation{before: t.Before, now: now, elapsed: time.Since(start), texts: n.Problems()}
	if st, err := n.EtcdStatus(ctx); err == nil {
		o.etcd = st.HasLeader
	}
	if w := n.World(); first.IsZero() && w.ViewReadAt.After(start) {
		*first = w.ViewReadAt
	}
	o.read = !first.IsZero() && n.host.LastRound().After(*first)
	if g := n.host.Gate(ctx); g != nil {
		o.owner, o.open = g.Self, g.Open
	}
	return o
}

// Prove makes a version on trial the installed one when it is healthy, or gives
// way to the one before. For any other it does nothing.
func (n *Upgrades) Prove(ctx context.Context) error {
	if f := n.image.failed; f != nil && n.image.news {
		n.Event(api.EventUpgrade, n.Config.Name, f.Actor, "the upgrade to %s has failed, %s runs again: %s", f.Version, api.Version, f.Failed)
	}
	t := n.image.onTrial()
	if t == nil {
		return nil
	}
	start, first, last := time.Now(), time.Time{}, ""
	for {
		what, why := decideTrial(n.observeTrial(ctx, t, start, &first))
		if what == trialConfirm {
			err := n.install(ctx, t)
			if err == nil {
				return nil
			}
			what, why = trialBack, "it cannot be installed: "+err.Error()
		}
		if what == trialBack {
			n.Log.Error("the new version gives way to the one before", "version", api.Version, "before", t.From, "why", why)
			n.host.GiveWay(n.image.back(why))
			return nil
		}
		if why != last {
			last = why
			n.Log.Info("this version is on trial", "version", api.Version, "waiting_for", why)
		}
		if !node.Sleep(ctx, trialEvery) {
			return nil
		}
	}
}

// install makes the program on trial the installed one. When a crash comes
// between its steps, the next start finds the new version installed.
func (n *Upgrades) install(ctx context.Context, t *trial) error {
	if err := swap(t.Installed); err != nil {
		return err
	}
	n.image.confirm()
	if err := forget(n.Paths); err != nil {
		n.Log.Error("cannot forget the trial that has gone well", "err", err)
	}
	if err := n.renewUnit(ctx, t.Installed); err != nil {
		n.Log.Error("cannot renew the unit file", "err", err)
	}
	now := n.health()
	n.Event(api.EventUpgrade, n.Config.Name, t.Actor, "pgha was upgraded from %s to %s; %s", t.From, api.Version, went(t.Before, now))
	return nil
}

// went says in words what became of the children.
func went(before, now health) string {
	var on, changed []string
	add := func(name string, was, is int) {
		switch {
		case was == 0:
		case was == is:
			on = append(on, name)
		default:
			changed = append(changed, name)
		}
	}
	add("PostgreSQL", before.Postmaster, now.Postmaster)
	for _, name := range slices.Sorted(maps.Keys(before.Children)) {
		add(name, before.Children[name], now.Children[name])
	}
	text := "nothing ran beside it"
	if len(on) > 0 {
		text = strings.Join(on, ", ") + " went on"
	}
	if len(changed) > 0 {
		text += "; " + strings.Join(changed, ", ") + " was started again"
	}
	return text
}

// unitLooked is how often it is looked whether the node needs another unit.
const unitLooked = time.Minute

// RenewUnit follows what has changed in the configuration, with an upgrade that an
// earlier version has made, or with a table space on a new disk: the unit has to know
// that before the next boot.
func (n *Upgrades) RenewUnit(ctx context.Context) error {
	var last systemd.Unit
	for {
		last = n.lookUnit(ctx, last, n.renewUnit)
		if !node.Sleep(ctx, unitLooked) {
			return nil
		}
	}
}

// lookUnit renews the unit if the node needs another one than last, and returns what it
// has. What is the same is left alone: another program may be installed by now, and have
// written the unit as it wants it.
func (n *Upgrades) lookUnit(ctx context.Context, last systemd.Unit, renew func(context.Context, string) error) systemd.Unit {
	installed := n.image.Installed
	if n.image.onTrial() != nil { // it is renewed once this version has proved itself
		return last
	}
	if installed == "" || strings.HasSuffix(installed, " (deleted)") {
		return last
	}
	if data := n.Config.Postgres.DataDir; data != "" {
		if _, err := os.Stat(filepath.Join(data, "PG_VERSION")); err != nil && last.Data != nil {
			return last // it is copied anew: nobody knows yet where its table spaces are
		}
	}
	unit := install.BuildUnit(n.Paths, n.Config, installed)
	// After a failure it may be half of another one, also if this one is wanted again.
	if reflect.DeepEqual(unit, last) && len(n.ProblemsOf(api.CodeUnit)) == 0 {
		return last
	}
	err := renew(ctx, installed)
	n.ProblemContext(ctx, api.CodeUnit, err)
	if err != nil {
		return last
	}
	return unit
}

// renewUnit renews the unit's files, where there is a unit.
func (n *Upgrades) renewUnit(ctx context.Context, installed string) error {
	if n.host.Foreground {
		return nil
	}
	n.renewing.Lock() // a trial may end just now
	defer n.renewing.Unlock()
	return programs.UpdateUnit(ctx, n.Node, installed)
}
