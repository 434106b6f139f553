package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/daemon/notify"
	"pgha/internal/daemon/updates"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/restore/check"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// reconcileStallTimeout is how long a pass may take before the watchdog pings stop. The slowest step (validating a configuration
// on a busy host) takes a few seconds.
const reconcileStallTimeout = 2 * time.Minute

// reconcileLoop reconciles the host with the cluster state, on every change and every few seconds.
func (n *Daemon) reconcileLoop(ctx context.Context) error {
	for n.markReconciled(); ; n.markReconciled() {
		n.reconcile(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-n.Wakeups():
		case <-time.After(n.Pacer.Interval(node.ReconcileInterval)):
		}
	}
}

func (n *Daemon) markReconciled() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastReconcile = time.Now()
	n.lastProgress = n.lastReconcile
}

// beginLongStep keeps the watchdog pings going during a step that is known to be slow, such as deleting terabytes, until end is called.
func (n *Daemon) beginLongStep() (end func()) {
	ctx, end := context.WithCancel(context.Background())
	markProgress := func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.lastProgress = time.Now()
	}
	go func() {
		for markProgress(); node.Sleep(ctx, reconcileStallTimeout/4); markProgress() {
		}
	}()
	return end
}

// reconcile runs one pass. A failed step is reported in status and retried in the next pass; it never blocks the other steps.
func (n *Daemon) reconcile(ctx context.Context) {
	if !n.selfFence.CanServe() {
		n.firewall.Reconcile(ctx)
		return // this node is out of service
	}
	w, err := n.observe(ctx)
	n.recordObserveResult(err)
	if len(w.Members) == 0 {
		return // nothing known yet: leave the host as it is
	}
	n.runSteps(ctx, n.commonSteps(ctx, w))
	if n.Config.Role != cluster.RoleData {
		if err == nil {
			n.SetWaitReason("")
		}
		n.ProblemContext(ctx, api.CodeRotation, n.secrets.ConfirmRotation(ctx, w))
		return
	}
	failed := n.runSteps(ctx, n.dataSteps(ctx, w))
	n.recorder.recordChildRestarts(n)
	n.programs.MarkSettingsApplied(w)
	if !slices.Contains(failed, api.CodeHAProxyConfiguration) {
		n.majorUpgrades.MarkReconciled(w)
	}
}

// observe reads the World through the local etcd member. pgha's own keys need a quorum, and keep their last values without one.
// Any write triggers the next pass.
func (n *Daemon) observe(ctx context.Context) (node.World, error) {
	w := n.World()
	w.ViewFresh = false
	store, err := n.Store()
	srv := n.etcd.Load()
	if err != nil || srv == nil {
		return n.observeWithoutEtcd(w)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	err = func() error {
		generation := store.Prefix() + selffence.KeyGeneration
		store, err := store.View(ctx, switchover.KeySchedule, backup.KeySettings, backup.KeyStatus, notify.Key,
			check.Key, restore.KeyState, ops.KeyMajor, updates.KeyRun, node.KeyMovingTo, generation, n.GateKey())
		if err != nil {
			return err
		}
		members, revision, err := store.Members(ctx)
		if err != nil {
			return err
		}
		if w.Generation, err = store.Bytes(ctx, generation); err != nil {
			return err
		}
		if w.Record, err = store.Bytes(ctx, n.GateKey()); err != nil {
			return err
		}
		movingTo, err := store.Bytes(ctx, store.Prefix()+node.KeyMovingTo)
		if err != nil {
			return err
		}
		w.Revision, w.MovingTo = revision, string(movingTo)
		if w.Former, err = store.FormerMembers(ctx); err != nil {
			return err
		}
		settings, rev, err := store.Settings(ctx)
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
		if g := n.selfFence.Generation(); g.Number != 0 { // a witness could change the site in the settings
			settings.Site = g.Site
		}
		w.Members, w.Settings, w.SettingsRev = members, settings, rev
		if w.Planned, err = switchover.ReadSchedule(ctx, store); err != nil {
			return err
		}
		for _, read := range []func(context.Context, *cluster.Reader, *node.World) error{
			n.backups.Refresh, check.Load, n.restores.LoadState, n.notifier.LoadTargets, n.updates.LoadState,
			n.majorUpgrades.LoadState, n.readSecrets, n.secrets.ReadRotationState,
		} {
			if err := read(ctx, store, &w); err != nil {
				return err
			}
		}
		if w.Credentials, w.Forged, err = store.Credentials(ctx); err != nil {
			return err
		}
		if w.View, err = n.readPatroniView(ctx, srv.Client()); err != nil {
			return err
		}
		w.ViewFresh, w.ViewReadAt = true, time.Now()
		return nil
	}()
	if err != nil {
		w, saveErr := n.observeWithoutEtcd(w)
		return w, errors.Join(err, saveErr)
	}
	err = n.SaveMemberCache(w)
	n.SetWorld(w)
	return w, err
}

// observeWithoutEtcd publishes the last World, with a peer's member list if that is newer.
func (n *Daemon) observeWithoutEtcd(w node.World) (node.World, error) {
	var err error
	if members := n.selfFence.ReportedMembers(); members != nil {
		w.Members = members
		err = n.SaveMemberCache(w)
	}
	n.SetWorld(w)
	return w, err
}

// readPatroniView reads Patroni's keys from the local member.
func (n *Daemon) readPatroniView(ctx context.Context, c *clientv3.Client) (patroni.ClusterView, error) {
	got, err := c.Get(ctx, patroni.Prefix(n.Config.Cluster), clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return patroni.ClusterView{}, fmt.Errorf("read Patroni's keys: %w", err)
	}
	return n.ParsePatroniView(got.Kvs)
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

// rejectAllHBARule returns the operator's pg_hba.conf rule that rejects all clients, or "".
func rejectAllHBARule(w node.World) string {
	return patroni.FindLockoutRule(w.Settings.HBA, w.DataAddrs())
}

// hbaLockoutError describes a rule that rejects all clients, and how to remove it.
func hbaLockoutError(w node.World) error {
	rule := rejectAllHBARule(w)
	if rule == "" {
		return nil
	}
	return fmt.Errorf("your rule %q refuses all clients, because they connect from the address of a data node's HAProxy: "+
		"pgha config set 'hba-=%s'", rule, rule)
}

// recordObserveResult reports repeated failures to read the cluster state. One failed pass is normal when etcd's leader changes.
func (n *Daemon) recordObserveResult(err error) {
	n.mu.Lock()
	n.readFailures++
	if err == nil {
		n.readFailures = 0
	}
	report := err == nil || n.readFailures > 2
	n.mu.Unlock()
	if report {
		n.Problem(api.CodeClusterState, err)
	}
}

// readSecrets reads the secrets from etcd and updates the copy on disk. A witness has none.
func (n *Daemon) readSecrets(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if n.EncryptionKey == nil {
		return nil
	}
	encrypted, err := store.EncryptedSecrets(ctx)
	if err != nil {
		return err
	}
	secrets, err := cluster.DecryptSecrets(*n.EncryptionKey, n.State.ClusterID, encrypted)
	if err != nil {
		return err
	}
	w.Secrets = &secrets
	if err := n.writeStatsPassword(secrets.StatsPage); err != nil {
		return err
	}
	old, err := os.ReadFile(n.Paths.Secrets())
	if err == nil && string(old) == string(encrypted) {
		return nil
	}
	return fsx.WriteFile(n.Paths.Secrets(), encrypted, 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// writeStatsPassword saves the status page's password for root. It is never printed.
func (n *Daemon) writeStatsPassword(password string) error {
	old, err := os.ReadFile(n.Paths.StatsPassword())
	if err == nil && string(old) == password+"\n" {
		return nil
	}
	return fsx.WriteFile(n.Paths.StatsPassword(), []byte(password+"\n"), 0o600, fsx.KeepOwner, fsx.KeepOwner)
}
