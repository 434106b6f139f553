package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/tick"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/patroni"
)

// reconcileStallTimeout is how long a pass may take before the watchdog pings stop. The slowest step (validating a configuration
// on a busy host) takes a few seconds.
const reconcileStallTimeout = 2 * time.Minute

// reconcileLoop reconciles the host with the cluster state, on every change and every few seconds.
func (d *Daemon) reconcileLoop(ctx context.Context) error {
	for d.markReconciled(); ; d.markReconciled() {
		d.reconcile(ctx)
		d.scheduler.Wake()
		select {
		case <-ctx.Done():
			return nil
		case <-d.Wakeups():
		case <-time.After(tick.Within(d.Pacer.Interval(node.ReconcileInterval))):
		}
	}
}

func (d *Daemon) markReconciled() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastReconcile = time.Now()
	d.lastProgress = d.lastReconcile
}

// markProgress keeps the watchdog pings going.
func (d *Daemon) markProgress() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastProgress = time.Now()
}

// beginLongStep keeps the watchdog pings going during a step that is known to be slow, such as deleting terabytes, until end is called.
func (d *Daemon) beginLongStep() (end func()) {
	ctx, end := context.WithCancel(context.Background())
	go func() {
		for d.markProgress(); poll.Sleep(ctx, reconcileStallTimeout/4); d.markProgress() {
		}
	}()
	return end
}

// reconcile runs one pass. A failed step is reported in status and retried in the next pass; it never blocks the other steps.
func (d *Daemon) reconcile(ctx context.Context) {
	if !d.selfFence.CanServe() {
		d.firewall.Reconcile(ctx)
		return // this node is out of service
	}
	w, err := d.observe(ctx)
	d.recordObserveResult(err)
	if len(w.Members) == 0 {
		return // nothing known yet: leave the host as it is
	}
	d.runSteps(ctx, d.commonSteps(ctx, w))
	if d.Config.Role != cluster.RoleData {
		if err == nil {
			d.SetWaitReason("")
		}
		d.ProblemContext(ctx, api.CodeRotation, d.secrets.ConfirmRotation(ctx, w))
		return
	}
	failed := d.runSteps(ctx, d.dataSteps(ctx, w))
	d.telemetry.RecordChildRestarts()
	d.programs.MarkSettingsApplied(w)
	if !slices.Contains(failed, api.CodeHAProxyConfiguration) {
		d.majorUpgrades.MarkReconciled(w)
	}
}

// observe reads the World through the local etcd member. pgha's own keys need a quorum, and keep their last values without one.
// Any write triggers the next pass.
func (d *Daemon) observe(ctx context.Context) (node.World, error) {
	w := d.World()
	w.ViewFresh = false
	store, err := d.Store()
	srv := d.etcd.Server()
	if err != nil || srv == nil {
		return d.observeWithoutEtcd(w)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	err = d.readWorld(ctx, store, srv.Client(), &w)
	if err != nil {
		w, saveErr := d.observeWithoutEtcd(w)
		return w, errors.Join(err, saveErr)
	}
	err = d.SaveMemberCache(w)
	d.SetWorld(w)
	return w, err
}

// readWorld updates w from one snapshot of pgha's keys, and from Patroni's keys.
func (d *Daemon) readWorld(ctx context.Context, all *cluster.Store, client *clientv3.Client, w *node.World) error {
	generation := all.Prefix() + selffence.KeyGeneration
	keys := []string{node.KeyMovingTo, generation, d.GateKey()}
	for _, f := range d.features {
		keys = append(keys, f.Keys...)
	}
	store, err := all.View(ctx, keys...)
	if err != nil {
		return err
	}
	members, revision, err := store.Members(ctx)
	if err != nil {
		return err
	}
	w.Generation, err = store.Bytes(ctx, generation)
	if err != nil {
		return err
	}
	w.Record, err = store.Bytes(ctx, d.GateKey())
	if err != nil {
		return err
	}
	movingTo, err := store.Bytes(ctx, store.Prefix()+node.KeyMovingTo)
	if err != nil {
		return err
	}
	w.Revision, w.MovingTo = revision, string(movingTo)
	w.Former, err = store.FormerMembers(ctx)
	if err != nil {
		return err
	}
	stored, err := store.StoredSettings(ctx)
	if err != nil {
		return err
	}
	tokens, err := store.Tokens(ctx)
	if err != nil {
		return err
	}
	w.Tokens = 0
	for _, t := range tokens {
		if t.State == cluster.TokenValid {
			w.Tokens++
		}
	}
	w.JoinOpen = w.Tokens > 0
	if g := d.selfFence.Generation(); g.Number != 0 { // a witness could change the site in the settings
		stored.Settings.Site = g.Site
	}
	w.Members, w.Settings, w.SettingsRev = members, stored.Settings, stored.Rev
	w.SettingsSigned, w.SettingsRejected = stored.Signed, stored.Rejected
	for _, f := range d.features {
		if f.Load == nil {
			continue
		}
		if err := f.Load(ctx, store, w); err != nil {
			return err
		}
	}
	w.Credentials, w.Forged, err = store.Credentials(ctx)
	if err != nil {
		return err
	}
	w.View, err = d.readPatroniView(ctx, client)
	if err != nil {
		return err
	}
	w.ViewFresh, w.ViewReadAt = true, time.Now()
	return nil
}

// observeWithoutEtcd publishes the last World, with a peer's member list if that is newer.
func (d *Daemon) observeWithoutEtcd(w node.World) (node.World, error) {
	var err error
	if members := d.selfFence.ReportedMembers(); members != nil {
		w.Members = members
		err = d.SaveMemberCache(w)
	}
	d.SetWorld(w)
	return w, err
}

// readPatroniView reads Patroni's keys from the local member.
func (d *Daemon) readPatroniView(ctx context.Context, c *clientv3.Client) (patroni.ClusterView, error) {
	got, err := c.Get(ctx, patroni.Prefix(d.Config.Cluster), clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return patroni.ClusterView{}, fmt.Errorf("read Patroni's keys: %w", err)
	}
	return d.ParsePatroniView(got.Kvs)
}

// unverifiedMembersError names the members that are listed as data nodes without a data node's signature.
func unverifiedMembersError(members []cluster.Member) error {
	var names []string
	for _, m := range members {
		if m.Unproven {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%s is listed as a data node, but no data node approved it, so it counts as a witness here. "+
		"Root on any voter can forge such an entry: check the witness first (SECURITY.md)",
		strings.Join(names, " and "))
}

// hbaLockoutError describes a rule that rejects all clients, and how to remove it.
func hbaLockoutError(w node.World) error {
	rule := w.LockoutRule()
	if rule == "" {
		return nil
	}
	return fmt.Errorf("your rule %q refuses all clients, because the rules for a data node's address apply to them: "+
		"pgha config set 'hba-=%s'", rule, rule)
}

// recordObserveResult reports repeated failures to read the cluster state. One failed pass is normal when etcd's leader changes.
func (d *Daemon) recordObserveResult(err error) {
	d.mu.Lock()
	d.readFailures++
	if err == nil {
		d.readFailures = 0
	}
	report := err == nil || d.readFailures > 2
	d.mu.Unlock()
	if report {
		d.Problem(api.CodeClusterState, err)
	}
}
