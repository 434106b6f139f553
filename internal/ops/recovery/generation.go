package recovery

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/snapfile"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

const (
	// etcdStartTimeout limits the start of the new single-member etcd.
	etcdStartTimeout = 2 * time.Minute
	primaryTimeout   = 5 * time.Minute
)

// recoverQuorum starts a new generation from this node's etcd.
func (n *Recovery) recoverQuorum(ctx context.Context, _ *node.Node, run *ops.Run, req api.RecoverRequest) (r api.RecoverResult, err error) {
	if req.File != "" || req.Older {
		return r, cluster.Errorf(cluster.CodeBadRequest, "recover quorum takes no snapshot: pgha snapshot restore FILE")
	}
	return n.startGeneration(ctx, run, req)
}

// restoreSnapshot starts a new generation from a snapshot.
func (n *Recovery) restoreSnapshot(
	ctx context.Context, _ *node.Node, run *ops.Run, req api.RecoverRequest,
) (r api.RecoverResult, err error) {
	if req.File == "" {
		return r, cluster.Errorf(cluster.CodeBadRequest, "name the snapshot to restore: see pgha snapshot list")
	}
	return n.startGeneration(ctx, run, req)
}

// startGeneration makes this node the only member of a new generation.
func (n *Recovery) startGeneration(ctx context.Context, run *ops.Run, req api.RecoverRequest) (api.RecoverResult, error) {
	var r api.RecoverResult
	run.Report("checking whether any other member is reachable")
	p, b, err := n.planRecovery(ctx, req)
	if err != nil {
		return r, err
	}
	if p.Refusal != "" {
		return r, cluster.Errorf(cluster.CodeConflict, "%s", p.Refusal)
	}
	run.Report("%s", p.Holds)
	fenced := n.host.SelfFence.Fenced() != nil
	if n.host.Etcd() != nil {
		if r.Snapshot, err = n.addSnapshot(ctx, reasonBefore+"-"+run.Kind()); err != nil {
			return r, fmt.Errorf("save the current state first: %w", err)
		}
		run.Report("the current state is saved in %s", r.Snapshot)
	}
	source := r.Snapshot
	if req.File != "" {
		source = req.File
	}
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return r, fmt.Errorf("create generation: %w", err)
	}
	old := n.host.SelfFence.Generation()
	stored, err := selffence.GenerationFromKeys(b.keys, n.State.ClusterID)
	if err != nil { // this may be the reason for the restore
		n.Log.Warn("cannot read the lost members from this node's etcd", "err", err)
	}
	// lostMembers later adds the members from the source keyspace.
	g := selffence.Generation{Number: p.Generation, ID: hex.EncodeToString(raw),
		At: time.Now().UTC().Truncate(time.Second), By: n.Config.Name,
		Former: mergeFormer(n.Config.Name, old.Former, stored.Former)}
	r.Generation, r.Lost, r.OldEtcd =
		g.Number, p.Lost, fmt.Sprintf("%s-generation%d-%s", n.Paths.Etcd(), max(old.Number, 1), g.At.Format("20060102T150405"))
	run.IfAborted("a snapshot was saved, and nothing else has changed: run the command again")
	// From here on, run to completion even if the client disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), etcdStartTimeout+primaryTimeout)
	defer cancel()
	run.Report("stopping this node's etcd")
	if err := n.host.WithoutEtcd(ctx,
		func(ctx context.Context) error { return n.replaceEtcd(ctx, run, source, g, b, r.OldEtcd) }); err != nil {
		return r, err
	}
	run.IfAborted("generation %d has begun on this node; pgha status shows the progress", g.Number)
	n.Event(api.EventRecovery, n.Config.Name, run.Actor(), "generation %d was begun on %s without %s. %s",
		g.Number, n.Config.Name, strings.Join(p.Lost, ", "), p.Holds)
	run.Report("generation %d has begun; the old etcd directory is %s", g.Number, r.OldEtcd)
	if fenced { // fencing lasts until the daemon restarts
		run.Report("restart pgha on this node now: systemctl restart pgha")
		return r, nil
	}
	if r.Leader = n.awaitPrimary(ctx, run); r.Leader == "" {
		return r, cluster.Errorf(cluster.CodeUnavailable, "there is no primary after %s", primaryTimeout)
	}
	return r, nil
}

// mergeFormer returns the union of the lists without self. For duplicates, the last entry wins.
func mergeFormer(self string, lists ...[]cluster.Member) []cluster.Member {
	var out []cluster.Member
	for _, m := range slices.Concat(lists...) {
		if m.Name == self {
			continue
		}
		out = slices.DeleteFunc(out, func(f cluster.Member) bool { return f.Name == m.Name })
		out = append(out, m)
	}
	return out
}

// awaitEtcd waits until the local etcd member has started or failed, in case the daemon has just started.
func (n *Recovery) awaitEtcd(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for n.host.Etcd() == nil && n.EtcdState() == node.EtcdStarting && node.Sleep(ctx, 100*time.Millisecond) {
	}
}

// awaitPrimary waits until the normal promotion path has made the local PostgreSQL writable.
func (n *Recovery) awaitPrimary(ctx context.Context, run *ops.Run) string {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	run.Report("waiting until PostgreSQL here is the primary")
	for {
		if s := n.host.Gate(); s.Self && s.State == gate.Open && n.host.Etcd() != nil {
			run.Report("%s is the primary", n.Config.Name)
			return n.Config.Name
		}
		if !node.Sleep(ctx, 100*time.Millisecond) {
			return ""
		}
	}
}

// replaceEtcd replaces this node's etcd data with the source's keyspace. The new directory is prepared separately, so nothing
// changes until the swap.
func (n *Recovery) replaceEtcd(
	ctx context.Context, run *ops.Run, source string, g selffence.Generation, b sourceState, oldDir string,
) (err error) {
	ctx, cancel := context.WithTimeout(ctx, etcdStartTimeout)
	defer cancel()
	newDir, db := n.Paths.Etcd()+".new", filepath.Join(n.Paths.Lib, "recover.db")
	cfg := n.host.EtcdConfig()
	old := cfg
	cfg.DataDir = newDir
	if embedded.HoldsMember(cfg) {
		// An earlier attempt may have been interrupted right after the swap. This is then the only copy of the old etcd.
		run.Report("an earlier attempt was interrupted; its files are kept as %s", oldDir+"-before")
		if err := os.Rename(newDir, oldDir+"-before"); err != nil {
			return fmt.Errorf("keep the files of an earlier attempt: %w", err)
		}
	}
	for _, leftover := range []string{newDir, db} { // of an interrupted attempt
		if err := os.RemoveAll(leftover); err != nil {
			return fmt.Errorf("clean up: %w", err)
		}
	}
	unpacked := db
	defer func() { err = errors.Join(err, os.RemoveAll(unpacked)) }()
	var info api.SnapshotInfo
	if source == "" { // etcd was not running, so there is no snapshot
		source, db = old.Database(), old.Database()
	} else if err := snapfile.Unpack(source, db, &info); err != nil {
		return err
	}
	// Accept no clients until the keyspace is rewritten: Patroni is waiting on the client port.
	segment := int64(16 << 20)
	cfg.ClientURL, cfg.WALSegmentBytes, cfg.Bootstrap = "", segment, false
	cfg.FatalFile = filepath.Join(newDir, "fatal.json")
	run.Report("creating a single-member etcd from %s", source)
	if g, err = n.prepareEtcd(ctx, db, cfg, run, g, b); err != nil {
		return errors.Join(fmt.Errorf("prepare the new etcd: %w", err), os.RemoveAll(newDir))
	}
	run.IfAborted("generation %d may have begun on this node: restart pgha here and see what pgha status says before anything is repeated. The old etcd is kept as %s or %s",
		g.Number, oldDir, newDir)
	if err := embedded.Exchange(newDir, n.Paths.Etcd(), oldDir); err != nil {
		return err
	}
	// The old member's failure record does not apply to the new member.
	if err := os.Remove(n.Paths.EtcdFatal()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("cannot remove the record of etcd's last failure", "err", err)
	}
	if err := n.host.SelfFence.SetGeneration(g); err != nil {
		return err
	}
	w := n.World()
	w.Members = slices.DeleteFunc(slices.Clone(w.Members), func(m cluster.Member) bool { return m.Name != n.Config.Name })
	n.SetWorld(w)
	return n.SaveMemberCache(w)
}

// prepareEtcd restores db into cfg's data directory and rewrites the keyspace. It returns the generation as stored.
func (n *Recovery) prepareEtcd(
	ctx context.Context, db string, cfg embedded.Config, run *ops.Run, g selffence.Generation, b sourceState,
) (selffence.Generation, error) {
	if err := embedded.Restore(db, cfg); err != nil {
		return g, err
	}
	srv, err := embedded.Start(ctx, cfg)
	if err != nil {
		return g, err
	}
	defer srv.Stop()
	if err := srv.WaitReady(ctx); err != nil {
		return g, err
	}
	lost, err := n.lostMembers(ctx, srv.Client(), &g, b)
	if err != nil {
		return g, err
	}
	if err := n.rewriteKeyspace(ctx, srv.Client(), run, g, b, lost); err != nil {
		return g, err
	}
	if b.newMember != nil { // the restore has chosen a timeline that is free in the repository
		return g, nil
	}
	return g, n.skipTimelines(ctx, srv.Client(), lost)
}

// lostMembers returns the members that this recovery drops: all others in the keyspace or known to this node. It adds them, and
// the members lost in earlier recoveries, to g.Former.
func (n *Recovery) lostMembers(ctx context.Context, c *clientv3.Client, g *selffence.Generation, b sourceState) ([]cluster.Member, error) {
	store := cluster.NewStore(c, n.State.ClusterID).WithKey(n.EncryptionKey)
	members, _, err := store.Members(ctx)
	if err != nil {
		return nil, err
	}
	previous, err := selffence.ReadGeneration(ctx, c, n.State.ClusterID)
	if err != nil {
		return nil, err
	}
	lost := mergeFormer(n.Config.Name, members, b.members, n.OtherMembers())
	g.Former = mergeFormer(n.Config.Name, previous.Former, g.Former, lost)
	return lost, nil
}

// rewriteKeyspace deletes stale keys and writes the new generation's initial state.
func (n *Recovery) rewriteKeyspace(
	ctx context.Context, c *clientv3.Client, run *ops.Run, g selffence.Generation, b sourceState, lost []cluster.Member,
) error {
	store := cluster.NewStore(c, n.State.ClusterID).WithKey(n.EncryptionKey)
	id, err := store.Identity(ctx)
	if err != nil {
		return err
	}
	if id.ID != n.State.ClusterID {
		return fmt.Errorf("%w: it holds cluster %s", cluster.ErrOtherCluster, id.ID)
	}
	p := patroni.Prefix(n.Config.Cluster)
	members := store.Prefix() + "members/"
	drop := []clientv3.Op{
		// Force a new election. Without the sync key, Patroni lets this node be promoted on its own, as the operator decided.
		clientv3.OpDelete(p + patroni.KeyLeader), clientv3.OpDelete(p+patroni.KeyMembers, clientv3.WithPrefix()),
		clientv3.OpDelete(p + patroni.KeyFailover), clientv3.OpDelete(p + patroni.KeySync), clientv3.OpDelete(p + patroni.KeyStatus),
		clientv3.OpDelete(p+"optime/", clientv3.WithPrefix()),
		clientv3.OpDelete(store.Prefix()+"tokens/", clientv3.WithPrefix()),
		clientv3.OpDelete(ops.LockKey(n.Node)),
		// Delete all other members, even if they are unknown to this node.
		clientv3.OpDelete(members, clientv3.WithRange(members+n.Config.Name)),
		clientv3.OpDelete(members+n.Config.Name+"\x00", clientv3.WithRange(clientv3.GetPrefixRangeEnd(members))),
	}
	if b.newMember != nil { // a lost node may have had its name
		drop = append(drop, clientv3.OpDelete(members+n.Config.Name))
	}
	if _, err := c.Txn(ctx).Then(drop...).Commit(); err != nil {
		return fmt.Errorf("delete stale keys: %w", err)
	}
	generation, err := json.Marshal(g)
	if err != nil {
		return fmt.Errorf("encode generation: %w", err)
	}
	put := []clientv3.Op{clientv3.OpPut(store.Prefix()+selffence.KeyGeneration, string(generation))}
	if r, ok := n.nextGateRecord(b); ok {
		run.Report("the write lease starts at epoch %d", r.Epoch)
		put = append(put, clientv3.OpPut(n.GateKey(), r.Encode()))
	}
	put = append(put, n.currentSecretOps(store.Prefix(), b)...)
	systemIDOps, err := n.systemIDUpdates(b)
	if err != nil {
		return err
	}
	put = append(put, systemIDOps...)
	if _, err := c.Txn(ctx).Then(put...).Commit(); err != nil {
		return fmt.Errorf("write the new generation: %w", err)
	}
	if b.newMember != nil {
		if err := store.PutMember(ctx, *b.newMember); err != nil {
			return err
		}
		if err := n.applyInitSettings(ctx, store, run); err != nil {
			return err
		}
	}
	if err := store.RetainSANs(ctx, lost...); err != nil {
		return err
	}
	err = store.UpdateMember(ctx, n.Config.Name, func(m *cluster.Member) error {
		m.State, m.Maintenance = cluster.StateMember, nil  // it is the only one left
		m.Addr, m.Ports = n.Config.Address, n.Config.Ports // all hosts may have new addresses
		m.Confirm(n.Config.Role)
		return nil
	})
	if err != nil {
		return err
	}
	recorded, err := store.FormerMembers(ctx)
	if err != nil {
		return err
	}
	for _, m := range g.Former {
		if !node.HasMember(lost, m.Name) && slices.ContainsFunc(recorded, func(f cluster.FormerMember) bool { return f.Name == m.Name }) {
			continue // keep the record of its earlier loss
		}
		f := cluster.FormerMember{Name: m.Name, Addr: m.Addr, Role: m.Role,
			MemberID: b.memberIDs[m.PeerURL()], RemovedAt: g.At, By: run.Actor(),
			Why: fmt.Sprintf("lost when generation %d was begun on %s", g.Number, g.By)}
		if err := store.PutFormerMember(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// applyInitSettings stores the firewall settings from init, which admit the operator's address, and the floating address.
func (n *Recovery) applyInitSettings(ctx context.Context, store *cluster.Store, run *ops.Run) error {
	before, rev, err := store.Settings(ctx)
	if err != nil || n.State.Settings == nil {
		return err
	}
	next := config.FirewallsOf(*n.State.Settings).ApplyTo(before)
	next.Floating = n.State.Settings.Floating // empty if this host cannot hold the address
	changes := config.FormatDiffs(config.Compare(before, next))
	if len(changes) == 0 {
		return nil
	}
	_, _, err = store.ChangeSettings(ctx, before, next, rev, cluster.SettingsChange{Actor: run.Actor(), What: changes})
	return err
}

// systemIDUpdates returns the writes needed if a major upgrade lies between the snapshot and the database. Patroni never starts a
// database whose system identifier differs from the keyspace's.
func (n *Recovery) systemIDUpdates(b sourceState) ([]clientv3.Op, error) {
	id, p, major := patroni.SystemID(n.Config.Postgres.DataDir), patroni.Prefix(n.Config.Cluster),
		cluster.NewStore(nil, n.State.ClusterID).Prefix()+ops.KeyMajor
	if b.snapshot == nil || id == "" {
		return nil, nil
	}
	if previous := string(b.snapshot[p+patroni.KeyInitialize]); previous == "" || previous == id {
		return nil, nil
	}
	next, err := n.host.ResolveUpgradeState(b.snapshot[major], id, b.newMember != nil)
	if err != nil || next == nil {
		return nil, err
	}
	return []clientv3.Op{clientv3.OpPut(p+patroni.KeyInitialize, id), clientv3.OpDelete(p + patroni.KeyHistory),
		clientv3.OpPut(major, string(next))}, nil
}

// nextGateRecord returns the newest known gate record, advanced by one epoch. It assumes nothing about the owner's gate: as
// usual, the next owner waits until every write lease in the record has expired.
func (n *Recovery) nextGateRecord(b sourceState) (gate.Record, bool) {
	var newest *gate.Record
	consider := func(r *gate.Record) {
		if r != nil && (newest == nil || r.Epoch > newest.Epoch || r.Epoch == newest.Epoch && r.Seq > newest.Seq) {
			newest = r
		}
	}
	for _, keys := range []map[string][]byte{b.keys, b.snapshot} {
		if r, err := gate.ParseRecord(keys[n.GateKey()]); err == nil {
			consider(&r)
		}
	}
	consider(n.LastKnown().Record)
	if newest == nil {
		return gate.Record{}, false
	}
	r := *newest
	r.Epoch, r.Seq, r.State = max(r.Epoch, n.host.Gate().Epoch)+1, r.Seq+1, gate.Promoting
	return r, true
}

// currentSecretOps returns writes that preserve the current passwords, CAs and repository credentials, so that a snapshot cannot
// restore replaced secrets.
func (n *Recovery) currentSecretOps(prefix string, b sourceState) []clientv3.Op {
	if b.snapshot == nil {
		return nil
	}
	var out []clientv3.Op
	if b.keys != nil {
		for _, key := range []string{"secrets", "ca-key", "ca", "backup", "notify"} {
			if value, ok := b.keys[prefix+key]; ok {
				out = append(out, clientv3.OpPut(prefix+key, string(value)))
			}
		}
		return out
	}
	for key, path := range map[string]string{"secrets": n.Paths.Secrets(),
		"ca-key": n.Paths.SealedCAKey(), "backup": n.Paths.BackupSettings()} {
		if value, err := os.ReadFile(path); err == nil {
			out = append(out, clientv3.OpPut(prefix+key, string(value)))
		}
	}
	return out
}
