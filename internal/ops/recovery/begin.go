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
	// beginTimeout bounds the start of the new etcd, which is alone.
	beginTimeout = 2 * time.Minute
	// primaryTimeout is for how long a recovery waits for the primary.
	primaryTimeout = 5 * time.Minute
)

// recoverQuorum begins the cluster anew from this node's own etcd.
func (n *Recovery) recoverQuorum(ctx context.Context, _ *node.Node, o *ops.Run, req api.RecoverRequest) (r api.RecoverResult, err error) {
	if req.File != "" || req.Older {
		return r, cluster.Errorf(cluster.CodeBadRequest, "recover quorum takes no snapshot: pgha snapshot restore FILE")
	}
	return n.beginAnew(ctx, o, req)
}

// restoreSnapshot begins the cluster anew from a snapshot.
func (n *Recovery) restoreSnapshot(ctx context.Context, _ *node.Node, o *ops.Run, req api.RecoverRequest) (r api.RecoverResult, err error) {
	if req.File == "" {
		return r, cluster.Errorf(cluster.CodeBadRequest, "name the snapshot to restore: pgha snapshot list shows those there are")
	}
	return n.beginAnew(ctx, o, req)
}

// beginAnew makes this node the only one of a new generation.
func (n *Recovery) beginAnew(ctx context.Context, o *ops.Run, req api.RecoverRequest) (api.RecoverResult, error) {
	var r api.RecoverResult
	o.Report("looking whether any other member answers")
	p, b, err := n.planRecovery(ctx, req)
	if err != nil {
		return r, err
	}
	if p.Refusal != "" {
		return r, cluster.Errorf(cluster.CodeConflict, "%s", p.Refusal)
	}
	o.Report("%s", p.Holds)
	barred := n.host.Standing.Fenced() != nil
	if n.host.Etcd() != nil {
		if r.Snapshot, err = n.addSnapshot(ctx, reasonBefore+"-"+o.Kind()); err != nil {
			return r, fmt.Errorf("save the present state first: %w", err)
		}
		o.Report("the present state is saved in %s", r.Snapshot)
	}
	source := r.Snapshot
	if req.File != "" {
		source = req.File
	}
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return r, fmt.Errorf("make generation: %w", err)
	}
	old := n.host.Standing.Generation()
	held, err := selffence.GenerationFromKeys(b.keys, n.State.ClusterID)
	if err != nil { // a snapshot may be restored just for that
		n.Log.Warn("cannot read which members this node's etcd knows to be lost", "err", err)
	}
	// lostMembers adds those of the keyspace that it begins with.
	g := selffence.Generation{Number: p.Generation, ID: hex.EncodeToString(raw), At: time.Now().UTC().Truncate(time.Second), By: n.Config.Name,
		Former: mergeFormer(n.Config.Name, old.Former, held.Former)}
	r.Generation, r.Lost, r.OldEtcd = g.Number, p.Lost, fmt.Sprintf("%s-generation%d-%s", n.Paths.Etcd(), max(old.Number, 1), g.At.Format("20060102T150405"))
	o.IfAborted("nothing has changed but that a snapshot was saved: run the command again")
	// From here on it goes to its end, whoever hangs up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), beginTimeout+primaryTimeout)
	defer cancel()
	o.Report("stopping this node's etcd")
	if err := n.host.WithoutEtcd(ctx, func(ctx context.Context) error { return n.replaceEtcd(ctx, o, source, g, b, r.OldEtcd) }); err != nil {
		return r, err
	}
	o.IfAborted("generation %d has begun on this node; pgha status says how far it has come", g.Number)
	n.Event(api.EventRecovery, n.Config.Name, o.Actor(), "generation %d was begun on %s without %s. %s", g.Number, n.Config.Name, strings.Join(p.Lost, ", "), p.Holds)
	o.Report("generation %d has begun; the old etcd directory is %s", g.Number, r.OldEtcd)
	if barred { // what it has stopped stays so in this daemon
		o.Report("restart pgha on this node now: systemctl restart pgha")
		return r, nil
	}
	if r.Leader = n.awaitPrimary(ctx, o); r.Leader == "" {
		return r, cluster.Errorf(cluster.CodeUnavailable, "there is no primary after %s", primaryTimeout)
	}
	return r, nil
}

// mergeFormer is all members of the lists but self. Of one that is in several of
// them the last list says what it was.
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

// awaitEtcd waits until this node's etcd member runs, which right after a start
// it does not yet, or has failed to.
func (n *Recovery) awaitEtcd(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for n.host.Etcd() == nil && n.EtcdState() == node.EtcdStarting && node.Sleep(ctx, 100*time.Millisecond) {
	}
}

// awaitPrimary waits until this node's PostgreSQL takes writes, by the way that
// every promotion goes.
func (n *Recovery) awaitPrimary(ctx context.Context, o *ops.Run) string {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	o.Report("waiting until PostgreSQL here is the primary")
	for {
		if s := n.host.Gate(); s.Self && s.State == gate.Open && n.host.Etcd() != nil {
			o.Report("%s is the primary", n.Config.Name)
			return n.Config.Name
		}
		if !node.Sleep(ctx, 100*time.Millisecond) {
			return ""
		}
	}
}

// replaceEtcd puts a new etcd with the source's keyspace in the place of this
// node's. The new one is made and put right beside the old one, so that until the
// exchange nothing has changed.
func (n *Recovery) replaceEtcd(ctx context.Context, o *ops.Run, source string, g selffence.Generation, b basis, aside string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, beginTimeout)
	defer cancel()
	fresh, db := n.Paths.Etcd()+".new", filepath.Join(n.Paths.Lib, "recover.db")
	cfg := n.host.EtcdConfig()
	old := cfg
	cfg.DataDir = fresh
	if embedded.HoldsMember(cfg) {
		// An attempt was cut off, maybe right after the exchange: then this is the
		// old etcd, and nothing else has what it holds.
		o.Report("an attempt was cut off; what it left is kept as %s", aside+"-before")
		if err := os.Rename(fresh, aside+"-before"); err != nil {
			return fmt.Errorf("keep what an attempt left: %w", err)
		}
	}
	for _, left := range []string{fresh, db} { // of an attempt that was cut off
		if err := os.RemoveAll(left); err != nil {
			return fmt.Errorf("clean up: %w", err)
		}
	}
	unpacked := db
	defer func() { err = errors.Join(err, os.RemoveAll(unpacked)) }()
	var info api.SnapshotInfo
	if source == "" { // no member has run that could have saved it
		source, db = old.Database(), old.Database()
	} else if err := snapfile.Unpack(source, db, &info); err != nil {
		return err
	}
	// Nobody may see it before it is right: Patroni waits on the client's port.
	segment := int64(16 << 20)
	cfg.ClientURL, cfg.WALSegmentBytes, cfg.Bootstrap = "", segment, false
	cfg.FatalFile = filepath.Join(fresh, "fatal.json")
	o.Report("making a new etcd of one member from %s", source)
	if g, err = n.prepareEtcd(ctx, db, cfg, o, g, b); err != nil {
		return errors.Join(fmt.Errorf("prepare the new etcd: %w", err), os.RemoveAll(fresh))
	}
	o.IfAborted("generation %d may have begun on this node: restart pgha here and see what pgha status says before anything is repeated. The old etcd is kept as %s or %s",
		g.Number, aside, fresh)
	if err := embedded.Exchange(fresh, n.Paths.Etcd(), aside); err != nil {
		return err
	}
	// A record of the old member's end says nothing of the new one.
	if err := os.Remove(n.Paths.EtcdFatal()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("cannot remove the record of etcd's last failure", "err", err)
	}
	if err := n.host.Standing.SetGeneration(g); err != nil {
		return err
	}
	w := n.World()
	w.Members = slices.DeleteFunc(slices.Clone(w.Members), func(m cluster.Member) bool { return m.Name != n.Config.Name })
	n.SetWorld(w)
	return n.SaveMemberCache(w)
}

// prepareEtcd makes the member of cfg from the database db, and puts its keyspace
// right. It returns the generation as it is written there.
func (n *Recovery) prepareEtcd(ctx context.Context, db string, cfg embedded.Config, o *ops.Run, g selffence.Generation, b basis) (selffence.Generation, error) {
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
	if err := n.amend(ctx, srv.Client(), o, g, b, lost); err != nil {
		return g, err
	}
	if b.newcomer != nil { // the restore has chosen a timeline that is free in the repository
		return g, nil
	}
	return g, n.skipTimelines(ctx, srv.Client(), lost)
}

// lostMembers are those that are lost with this recovery: of the keyspace's
// roster and of those that the node knows. They and whom the keyspace knows from
// earlier recoveries are added to the former members of g.
func (n *Recovery) lostMembers(ctx context.Context, c *clientv3.Client, g *selffence.Generation, b basis) ([]cluster.Member, error) {
	store := cluster.NewStore(c, n.State.ClusterID).WithKey(n.EncryptionKey)
	roster, _, err := store.Members(ctx)
	if err != nil {
		return nil, err
	}
	past, err := selffence.ReadGeneration(ctx, c, n.State.ClusterID)
	if err != nil {
		return nil, err
	}
	lost := mergeFormer(n.Config.Name, roster, b.roster, n.OtherMembers())
	g.Former = mergeFormer(n.Config.Name, past.Former, g.Former, lost)
	return lost, nil
}

// amend takes out of a keyspace what must not come back from the past, and
// writes what the new generation begins with.
func (n *Recovery) amend(ctx context.Context, c *clientv3.Client, o *ops.Run, g selffence.Generation, b basis, lost []cluster.Member) error {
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
		// Who leads is decided anew. With the sync key gone Patroni lets this node
		// alone be promoted, which is what was decided on.
		clientv3.OpDelete(p + patroni.KeyLeader), clientv3.OpDelete(p+patroni.KeyMembers, clientv3.WithPrefix()),
		clientv3.OpDelete(p + patroni.KeyFailover), clientv3.OpDelete(p + patroni.KeySync), clientv3.OpDelete(p + patroni.KeyStatus),
		clientv3.OpDelete(p+"optime/", clientv3.WithPrefix()),
		clientv3.OpDelete(store.Prefix()+"tokens/", clientv3.WithPrefix()),
		clientv3.OpDelete(ops.LockKey(n.Node)),
		// The whole roster but this node, whatever was known of it here.
		clientv3.OpDelete(members, clientv3.WithRange(members+n.Config.Name)),
		clientv3.OpDelete(members+n.Config.Name+"\x00", clientv3.WithRange(clientv3.GetPrefixRangeEnd(members))),
	}
	if b.newcomer != nil { // a lost node may have had its name
		drop = append(drop, clientv3.OpDelete(members+n.Config.Name))
	}
	if _, err := c.Txn(ctx).Then(drop...).Commit(); err != nil {
		return fmt.Errorf("drop what is of the past: %w", err)
	}
	generation, err := json.Marshal(g)
	if err != nil {
		return fmt.Errorf("encode generation: %w", err)
	}
	put := []clientv3.Op{clientv3.OpPut(store.Prefix()+selffence.KeyGeneration, string(generation))}
	if r, ok := n.nextRecord(b); ok {
		o.Report("the gate's record begins at epoch %d", r.Epoch)
		put = append(put, clientv3.OpPut(n.GateKey(), r.Encode()))
	}
	put = append(put, n.keptSecrets(store.Prefix(), b)...)
	other, err := n.otherDatabase(b)
	if err != nil {
		return err
	}
	put = append(put, other...)
	if _, err := c.Txn(ctx).Then(put...).Commit(); err != nil {
		return fmt.Errorf("write the new generation: %w", err)
	}
	if b.newcomer != nil {
		if err := store.PutMember(ctx, *b.newcomer); err != nil {
			return err
		}
		if err := n.keepOpen(ctx, store, o); err != nil {
			return err
		}
	}
	if err := store.RetainSANs(ctx, lost...); err != nil {
		return err
	}
	err = store.UpdateMember(ctx, n.Config.Name, func(m *cluster.Member) error {
		m.State, m.Maintenance = cluster.StateMember, nil  // it is the only one left
		m.Addr, m.Ports = n.Config.Address, n.Config.Ports // all hosts may have got new ones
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
			continue // it was lost earlier, as is written there
		}
		f := cluster.FormerMember{Name: m.Name, Addr: m.Addr, Role: m.Role, MemberID: b.ids[m.PeerURL()], RemovedAt: g.At, By: o.Actor(),
			Why: fmt.Sprintf("lost when generation %d was begun on %s", g.Number, g.By)}
		if err := store.PutFormerMember(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// keepOpen has the firewall's settings be those that init has left, which lets in who ran it.
func (n *Recovery) keepOpen(ctx context.Context, store *cluster.Store, o *ops.Run) error {
	before, rev, err := store.Settings(ctx)
	if err != nil || n.State.Settings == nil {
		return err
	}
	next := config.FirewallsOf(*n.State.Settings).ApplyTo(before)
	what := config.FormatDiffs(config.Compare(before, next))
	if len(what) == 0 {
		return nil
	}
	_, _, err = store.ChangeSettings(ctx, before, next, rev, cluster.SettingsChange{Actor: o.Actor(), What: what})
	return err
}

// otherDatabase is for a snapshot of before an upgrade to another major version, or a database
// that came back as it was before one: Patroni would never start what has another system
// identifier than the keyspace says.
func (n *Recovery) otherDatabase(b basis) ([]clientv3.Op, error) {
	id, p, major := patroni.SystemID(n.Config.Postgres.DataDir), patroni.Prefix(n.Config.Cluster), cluster.NewStore(nil, n.State.ClusterID).Prefix()+ops.KeyMajor
	if b.snapshot == nil || id == "" {
		return nil, nil
	}
	if was := string(b.snapshot[p+patroni.KeyInitialize]); was == "" || was == id {
		return nil, nil
	}
	next, err := n.host.Database(b.snapshot[major], id, b.newcomer != nil)
	if err != nil || next == nil {
		return nil, err
	}
	return []clientv3.Op{clientv3.OpPut(p+patroni.KeyInitialize, id), clientv3.OpDelete(p + patroni.KeyHistory), clientv3.OpPut(major, string(next))}, nil
}

// nextRecord is the gate's record for the new generation: the newest that is
// known anywhere, an epoch on. It presumes nothing of its owner's gate: whoever
// comes next waits until every promise in it is over, as for any other.
func (n *Recovery) nextRecord(b basis) (gate.Record, bool) {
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

// keptSecrets are what a snapshot must not bring back: passwords and CAs that have
// been replaced since it was taken, and what opened the backups' store before.
func (n *Recovery) keptSecrets(prefix string, b basis) []clientv3.Op {
	if b.snapshot == nil {
		return nil
	}
	var out []clientv3.Op
	if b.keys != nil {
		for _, key := range []string{"secrets", "ca-key", "ca", "backup"} {
			if value, ok := b.keys[prefix+key]; ok {
				out = append(out, clientv3.OpPut(prefix+key, string(value)))
			}
		}
		return out
	}
	for key, path := range map[string]string{"secrets": n.Paths.Secrets(), "ca-key": n.Paths.SealedCAKey(), "backup": n.Paths.BackupSettings()} {
		if value, err := os.ReadFile(path); err == nil {
			out = append(out, clientv3.OpPut(prefix+key, string(value)))
		}
	}
	return out
}
