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
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
	"pgha/systemd"
)

const trialPollInterval = 250 * time.Millisecond

// health samples this node's components.
func (m *Manager) health() health {
	h := health{Problems: slices.Sorted(maps.Keys(m.n.Problems())), Children: map[string]int{}}
	if m.n.Config.Role != cluster.RoleData {
		return h
	}
	ps := m.deps.Programs
	for _, p := range []*supervisor.Process{ps.Patroni, ps.HAProxy} {
		// Require a health check: a Patroni that the new version cannot start may still run briefly.
		if st := p.Status(); st.State == supervisor.Running && st.Health.Err == "" && !st.Health.Checked.IsZero() {
			h.Children[st.Name] = st.PID
		}
	}
	switch p := m.deps.Watcher.Latest(); p.Kind {
	case postgres.Primary:
		h.Postgres, h.Postmaster = api.Primary, p.PID
	case postgres.Recovery:
		h.Postgres, h.Postmaster = api.Replica, p.PID
	}
	return h
}

// trialObservation is the input to decideTrial.
type trialObservation struct {
	before, now        health
	etcdHasLeader      bool
	reconciled         bool // a pass has run on cluster state read by this version
	ownsGate, gateOpen bool
	elapsed            time.Duration
	problemTexts       map[string]string // current problems by component
}

type trialAction int

const (
	trialWait trialAction = iota
	trialConfirm
	trialRollback
)

// decideTrial returns the action for a version on trial and the first unmet condition.
func decideTrial(o trialObservation) (trialAction, string) {
	missing := ""
	switch {
	case !o.etcdHasLeader:
		missing = "its etcd member has no leader"
	case !o.reconciled:
		missing = "it has not read the cluster's state"
	}
	for _, name := range slices.Sorted(maps.Keys(o.before.Children)) {
		if missing == "" && o.now.Children[name] == 0 {
			missing = name + " is not running"
		}
	}
	switch {
	case missing != "":
	case o.before.Postgres != "" && o.now.Postgres == "":
		missing = "PostgreSQL does not answer"
	case o.ownsGate && o.now.Postgres == api.Primary && !o.gateOpen:
		missing = "the fencing gate is closed"
	default:
		for _, p := range o.now.Problems {
			if !slices.Contains(o.before.Problems, p) {
				missing = "there is a problem with its " + api.LabelTitle(p) + api.Because(o.problemTexts[p])
				break
			}
		}
	}
	switch {
	case missing == "":
		return trialConfirm, ""
	case o.elapsed > trialTimeout:
		return trialRollback, fmt.Sprintf("%s, %s after its start", missing, trialTimeout)
	}
	return trialWait, missing
}

// observeTrial samples this node during a trial. firstRead carries the time of the first cluster state read between calls.
func (m *Manager) observeTrial(ctx context.Context, t *trial, start time.Time, firstRead *time.Time) trialObservation {
	now := m.health()
	hostProblems := m.deps.HostProblems()
	now.Problems = slices.DeleteFunc(now.Problems, func(component string) bool { return slices.Contains(hostProblems, component) })
	o := trialObservation{before: t.Before, now: now, elapsed: time.Since(start), problemTexts: m.n.Problems()}
	if st, err := m.n.EtcdStatus(ctx); err == nil {
		o.etcdHasLeader = st.HasLeader
	}
	if w := m.n.World(); firstRead.IsZero() && w.ViewReadAt.After(start) {
		*firstRead = w.ViewReadAt
	}
	o.reconciled = !firstRead.IsZero() && m.deps.LastReconcile().After(*firstRead)
	if g := m.deps.Gate(ctx); g != nil {
		o.ownsGate, o.gateOpen = g.Self, g.Open
	}
	return o
}

// runTrial installs the version on trial once it is healthy, or rolls it back. Without an active trial it only reports a new failure.
func (m *Manager) runTrial(ctx context.Context) error {
	if f := m.image.failed; f != nil && m.image.failureIsNew {
		m.n.Event(api.EventUpgrade, m.n.Config.Name, f.Actor, "the upgrade to %s has failed, %s runs again: %s",
			f.Version, api.Version, f.Failed)
	}
	t := m.image.activeTrial()
	if t == nil {
		return nil
	}
	start, firstRead, last := time.Now(), time.Time{}, ""
	for {
		action, reason := decideTrial(m.observeTrial(ctx, t, start, &firstRead))
		if action == trialConfirm {
			err := m.install(ctx, t)
			if err == nil {
				return nil
			}
			action, reason = trialRollback, "it cannot be installed: "+err.Error()
		}
		if action == trialRollback {
			m.n.Log.Error("rolling back to the previous version", "version", api.Version, "before", t.From, "why", reason)
			m.deps.RequestReexec(m.image.rollback(reason))
			return nil
		}
		if reason != last {
			last = reason
			m.n.Log.Info("this version is on trial", "version", api.Version, "waiting_for", reason)
		}
		if !poll.Sleep(ctx, trialPollInterval) {
			return nil
		}
	}
}

// install installs the binary on trial. After a crash between its steps, the next start finds the new version installed.
func (m *Manager) install(ctx context.Context, t *trial) error {
	if err := installCandidate(t.Installed); err != nil {
		return err
	}
	m.image.confirm()
	if err := removeTrialFile(m.n.Paths); err != nil {
		m.n.Log.Error("cannot delete the record of the successful trial", "err", err)
	}
	if err := m.writeUnit(ctx, t.Installed); err != nil {
		m.n.Log.Error("cannot renew the unit file", "err", err)
	}
	now := m.health()
	m.n.Event(api.EventUpgrade, m.n.Config.Name, t.Actor, "pgha was upgraded from %s to %s; %s",
		t.From, api.Version, describeProcessChanges(t.Before, now))
	return nil
}

// describeProcessChanges lists which managed processes kept running and which restarted.
func describeProcessChanges(before, now health) string {
	var unchanged, changed []string
	add := func(name string, oldPID, newPID int) {
		switch {
		case oldPID == 0:
		case oldPID == newPID:
			unchanged = append(unchanged, name)
		default:
			changed = append(changed, name)
		}
	}
	add("PostgreSQL", before.Postmaster, now.Postmaster)
	for _, name := range slices.Sorted(maps.Keys(before.Children)) {
		add(name, before.Children[name], now.Children[name])
	}
	text := "no other process kept running"
	if len(unchanged) > 0 {
		text = strings.Join(unchanged, ", ") + " kept running"
	}
	if len(changed) > 0 {
		text += "; " + strings.Join(changed, ", ") + " restarted"
	}
	return text
}

const unitCheckInterval = time.Minute

// unitJob updates the systemd unit after a configuration change, an upgrade performed by an older version, or a tablespace
// on a new disk. The unit must be current before the next boot.
func (m *Manager) unitJob() schedule.Job {
	var last systemd.Unit
	renew := func(ctx context.Context) error {
		last = m.reconcileUnit(ctx, last, m.writeUnit)
		return nil
	}
	return schedule.Job{Name: "renew the unit", Every: unitCheckInterval, Run: renew}
}

// reconcileUnit writes the unit if it differs from last, and returns the unit in effect. An unchanged unit is not rewritten,
// because a newly installed binary may have written its own.
func (m *Manager) reconcileUnit(ctx context.Context, last systemd.Unit, write func(context.Context, string) error) systemd.Unit {
	installed := m.image.Installed
	if m.image.activeTrial() != nil { // written when the trial succeeds
		return last
	}
	if installed == "" || strings.HasSuffix(installed, " (deleted)") {
		return last
	}
	if data := m.n.Config.Postgres.DataDir; data != "" {
		if _, err := os.Stat(filepath.Join(data, "PG_VERSION")); err != nil && last.Data != nil {
			return last // a copy is in progress, so the tablespaces are unknown
		}
	}
	unit := install.BuildUnit(m.n.Paths, m.n.Config, installed)
	// A failure may have left another unit half written, so rewrite even an unchanged unit.
	if reflect.DeepEqual(unit, last) && len(m.n.ProblemsOf(api.CodeUnit)) == 0 {
		return last
	}
	err := write(ctx, installed)
	m.n.ProblemContext(ctx, api.CodeUnit, err)
	if err != nil {
		return last
	}
	return unit
}

// writeUnit rewrites the unit files, unless the daemon runs in the foreground.
func (m *Manager) writeUnit(ctx context.Context, installed string) error {
	if m.deps.Foreground {
		return nil
	}
	m.unitMu.Lock() // a trial may finish concurrently
	defer m.unitMu.Unlock()
	return programs.UpdateUnit(ctx, m.n, installed)
}
