package daemon

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// reconcileStuck is how long a round may last before the watchdog is no
// longer pinged; the slowest step (validating a configuration on a busy
// host) takes a few seconds.
const reconcileStuck = 2 * time.Minute

// reconcileLoop brings the host to what the cluster's state asks for, on every
// change and every few seconds.
func (n *Daemon) reconcileLoop(ctx context.Context) error {
	for n.tick(); ; n.tick() {
		n.reconcile(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-n.Woken():
		case <-time.After(n.Pace.Of(node.Rounds)):
		}
	}
}

// tick notes that the reconciler has finished a round.
func (n *Daemon) tick() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastTick = time.Now()
	n.alive = n.lastTick
}

// long keeps the watchdog from taking a round for stuck that is known to last, as one that
// removes terabytes, until the function that it returns is called.
func (n *Daemon) long() (end func()) {
	ctx, end := context.WithCancel(context.Background())
	lives := func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.alive = time.Now()
	}
	go func() {
		for lives(); node.Sleep(ctx, reconcileStuck/4); lives() {
		}
	}()
	return end
}

// reconcile does one round. A part that fails is a problem in status and is
// tried again in the next round; it never keeps the other parts from theirs.
func (n *Daemon) reconcile(ctx context.Context) {
	if !n.standing.MayServe() {
		n.firewall.Follow(ctx)
		return // nothing is served here any more
	}
	w, err := n.observe(ctx)
	n.observed(err)
	if len(w.Members) == 0 {
		return // nothing known yet: leave the host as it is
	}
	n.runSteps(ctx, n.commonSteps(ctx, w))
	if n.Config.Role != cluster.RoleData {
		if err == nil {
			n.SetWaiting("")
		}
		n.PartProblem(ctx, api.CodeRotation, n.secrets.Confirm(ctx, w))
		return
	}
	failed := n.runSteps(ctx, n.dataSteps(ctx, w))
	n.told.children(n)
	n.programs.Followed(w)
	if !slices.Contains(failed, api.CodeHAProxyConfiguration) {
		n.majors.MarkReconciled(w)
	}
}

// observe reads the world from etcd through the local member. What is pgha's own
// needs a quorum, and is as it was while there is none; a write wakes the next
// round.
func (n *Daemon) observe(ctx context.Context) (node.World, error) {
	w := n.World()
	w.Viewed = false
	store, err := n.Store()
	srv := n.etcd.Load()
	if err != nil || srv == nil {
		n.Remember(w)
		return w, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	err = func() error {
		generation := store.Prefix() + selffence.KeyGeneration
		store, err := store.View(ctx, switchover.KeySchedule, backup.KeySettings, backup.KeyStatus, restore.KeyCheck, restore.KeyState, ops.KeyMajor, generation, n.GateKey())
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
		w.Revision = revision
		if w.Former, err = store.Former(ctx); err != nil {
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
		w.Members, w.Settings, w.SettingsRev = members, settings, rev
		if w.Planned, err = switchover.Planned(ctx, store); err != nil {
			return err
		}
		for _, read := range []func(context.Context, *cluster.Reader, *node.World) error{
			n.backups.Refresh, restore.LoadCheck, n.restores.LoadState, n.majors.LoadState, n.readSecrets, n.secrets.Read,
		} {
			if err := read(ctx, store, &w); err != nil {
				return err
			}
		}
		if w.Credentials, w.Forged, err = store.Credentials(ctx); err != nil {
			return err
		}
		got, err := srv.Client().Get(ctx, patroni.Prefix(n.Config.Cluster), clientv3.WithPrefix(), clientv3.WithSerializable())
		if err != nil {
			return fmt.Errorf("read Patroni's keys: %w", err)
		}
		kvs := make([]patroni.KV, 0, len(got.Kvs))
		for _, kv := range got.Kvs {
			kvs = append(kvs, patroni.KV{Key: string(kv.Key), Value: kv.Value, ModRevision: kv.ModRevision, Lease: kv.Lease})
		}
		if w.View, err = patroni.ParseView(n.Config.Cluster, kvs); err != nil {
			return err
		}
		w.Viewed, w.ViewedAt = true, time.Now()
		return nil
	}()
	if err == nil {
		err = n.SaveRoster(w)
	}
	n.Remember(w)
	return w, err
}

// unproven names the members that somebody but a data node has called data nodes.
func unproven(members []cluster.Member) error {
	var names []string
	for _, m := range members {
		if m.Unproven {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the node list calls %s a data node, and no data node has written that: it counts as a witness here. Whoever is root on a voter can write such a thing: look at the witness first (SECURITY.md)",
		strings.Join(names, " and "))
}

// refusingRule is the operator's rule for pg_hba.conf that keeps out all clients, or "".
func refusingRule(w node.World) string {
	return patroni.ShutsOut(w.Settings.HBA, w.DataAddrs())
}

// shutOut tells of a rule that keeps out all clients, and how to take it back.
func shutOut(w node.World) error {
	rule := refusingRule(w)
	if rule == "" {
		return nil
	}
	return fmt.Errorf("your rule %q refuses all clients, who come with the address of a data node's HAProxy: pgha config set 'hba-=%s'", rule, rule)
}

// observed reports a state that cannot be read. One failed round is the normal
// price of a change of etcd's leader.
func (n *Daemon) observed(err error) {
	n.mu.Lock()
	n.unread++
	if err == nil {
		n.unread = 0
	}
	report := err == nil || n.unread > 2
	n.mu.Unlock()
	if report {
		n.Problem(api.CodeClusterState, err)
	}
}

// readSecrets keeps the node's secrets as etcd has them; a witness has none.
func (n *Daemon) readSecrets(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if n.Sealing == nil {
		return nil
	}
	sealed, err := store.SealedSecrets(ctx)
	if err != nil {
		return err
	}
	secrets, err := cluster.OpenSecrets(*n.Sealing, n.State.ClusterID, sealed)
	if err != nil {
		return err
	}
	w.Secrets = &secrets
	if err := n.writeStatsPassword(secrets.StatsPage); err != nil {
		return err
	}
	old, err := os.ReadFile(n.Paths.Secrets())
	if err == nil && string(old) == string(sealed) {
		return nil
	}
	return fsx.WriteFile(n.Paths.Secrets(), sealed, 0o600, fsx.Keep, fsx.Keep)
}

// writeStatsPassword keeps the status page's password where root can read it:
// nothing ever prints it.
func (n *Daemon) writeStatsPassword(password string) error {
	old, err := os.ReadFile(n.Paths.StatsPassword())
	if err == nil && string(old) == password+"\n" {
		return nil
	}
	return fsx.WriteFile(n.Paths.StatsPassword(), []byte(password+"\n"), 0o600, fsx.Keep, fsx.Keep)
}
