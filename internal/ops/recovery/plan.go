package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/patroni"
)

// probeTimeout bounds the look whether a port of another member answers.
const probeTimeout = 1500 * time.Millisecond

// recoverObservation is all that decideRecover looks at.
type recoverObservation struct {
	self, clusterID string
	witness         bool
	dataNodes       []string // of the roster
	outOfService    string   // why, or ""
	older           bool     // it is out of service because its disk was put back
	quorum          bool
	answering       []string // other members whose ports answer, with the port
	etcd            string   // why this node's own etcd cannot be read, or ""
	database        string   // why there is no PostgreSQL here to go on with, or ""
	holds           node.CommitCoverage
	restore         *api.SnapshotInfo // nil: recover from this node's own etcd
	inSnapshot      bool              // this node is on the snapshot's roster
	newer           *api.SnapshotInfo // the newest at hand, if newer than that
	req             api.RecoverRequest
}

// decideRecover says why the cluster must not be begun anew from this node, or
// "". It never guesses that a member is lost because it is silent: the operator
// says so.
func decideRecover(o recoverObservation) string {
	r := o.restore
	switch {
	case o.witness:
		return fmt.Sprintf("this is a witness: it has no data and cannot open the cluster's secrets, so there is nothing to begin from. Run it on a data node (%s). If no data node is left, bring the cluster back from its backups on a new host: pgha init --restore KEY",
			strings.Join(o.dataNodes, ", "))
	case o.outOfService != "" && !(o.older && o.req.AllowDataLoss):
		// Where every disk was put back, one of them is all there is.
		return o.outOfService
	case r != nil && r.ClusterID != o.clusterID:
		return fmt.Sprintf("the snapshot is of cluster %s (%s), this node belongs to cluster %s", r.Cluster, r.ClusterID, o.clusterID)
	case r != nil && !o.inSnapshot:
		return fmt.Sprintf("%s is not on the node list of the snapshot: restore a later one, or run it on a node that is", o.self)
	case r == nil && o.quorum:
		return "the cluster has a majority: there is nothing to recover (pgha status)"
	case len(o.answering) > 0:
		return fmt.Sprintf("%s: the members that are left must be used, or be powered off, before this one begins without them", strings.Join(o.answering, "; "))
	case r == nil && o.etcd != "":
		return fmt.Sprintf("this node's etcd cannot be read (%s): restore a snapshot (pgha snapshot list, pgha snapshot restore FILE)", o.etcd)
	case o.database != "":
		return o.database
	case r != nil && o.newer != nil && !o.req.Older:
		return fmt.Sprintf("there is a newer snapshot, %s of %s: restore that, or add --older", o.newer.File, o.newer.At.Local().Format(time.DateTime))
	case !o.holds.Complete && !o.req.AllowDataLoss:
		return o.holds.Text + ". To go on all the same, and lose them: --allow-data-loss"
	}
	return ""
}

// planHandler says what a recovery would do.
func (n *Recovery) planHandler(w http.ResponseWriter, r *http.Request) {
	var req api.RecoverRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	p, _, err := n.planRecovery(r.Context(), req)
	api.Reply(w, p, err)
}

// basis is what a recovery begins from.
type basis struct {
	keys     map[string][]byte // of this node's etcd; nil = cannot be read
	snapshot map[string][]byte // of the snapshot to restore
	known    node.KnownState   // the newest that is known of the cluster
	roster   []cluster.Member  // the one that the new generation begins with
	ids      map[string]uint64 // etcd members, by peer URL
	// newcomer is this node where it was never a member of the cluster before; else nil.
	newcomer *cluster.Member
}

// planRecovery looks at everything and changes nothing.
func (n *Recovery) planRecovery(ctx context.Context, req api.RecoverRequest) (api.RecoverPlan, basis, error) {
	p := api.RecoverPlan{Node: n.Config.Name, Cluster: n.State.ClusterName, Lost: []string{}}
	o := recoverObservation{
		self: n.Config.Name, clusterID: n.State.ClusterID, witness: n.Config.Role != cluster.RoleData, dataNodes: n.DataNodes(), req: req,
	}
	if b := n.host.Standing.Fenced(); b != nil {
		o.older = b.Kind == selffence.KindDiskRolledBack
		o.outOfService = b.Text + ": " + strings.Join(b.ToDo, "; ")
	}
	if r := n.host.Standing.Removal(); r != nil {
		o.outOfService = r.Text(n.State.ClusterName) + ": " + config.RemovalRemedy
	}
	b := basis{roster: n.World().Members, known: n.LastKnown(), ids: map[string]uint64{}}
	if o.outOfService == "" {
		n.awaitEtcd(ctx)
	}
	o.quorum = n.hasQuorum(ctx) && !n.moved()
	keys, revision, err := n.currentKeys(ctx)
	if err != nil {
		o.etcd = err.Error()
	} else {
		b.keys = keys
		b.known = n.knownFrom(keys, revision, b.known)
	}
	if srv := n.host.Etcd(); srv != nil {
		if st, err := srv.Status(ctx); err == nil {
			for _, m := range st.Members {
				b.ids[m.PeerURL] = m.ID
			}
		}
	}
	if req.File != "" {
		if err := n.planRestore(req.File, &o, &b); err != nil {
			return p, b, err
		}
		p.Snapshot = o.restore
	}
	o.holds = n.checkWatermark(node.EvaluateCoverage(n.Config.Name, b.known), b.keys)
	if b.keys == nil && b.known.Record == nil {
		o.holds = node.CommitCoverage{Text: "nothing is known of this cluster but what the snapshot says, so nobody can say whether this node has every acknowledged commit"}
	}
	if o.older {
		o.holds = node.CommitCoverage{Text: "this node's disk was put back to an older state: it lacks whatever was acknowledged since"}
	}
	o.database = n.noDatabase()
	others := slices.DeleteFunc(slices.Clone(b.roster), func(m cluster.Member) bool { return m.Name == n.Config.Name })
	// Those that the node itself knows count too: a snapshot may be from before.
	for _, m := range n.OtherMembers() {
		if !node.HasMember(others, m.Name) {
			others = append(others, m)
		}
	}
	o.answering, p.Warnings = probeMembers(ctx, slices.DeleteFunc(slices.Clone(others), func(m cluster.Member) bool {
		return m.Addr == n.Config.Address // it was another's before all got new ones
	}))
	for _, m := range others {
		p.Lost = append(p.Lost, m.Name)
	}
	p.Generation, p.Complete, p.Holds = n.nextGeneration(o.restore), o.holds.Complete, o.holds.Text
	p.Refusal = decideRecover(o)
	return p, b, nil
}

// planRestore adds what the snapshot says.
func (n *Recovery) planRestore(file string, o *recoverObservation, b *basis) error {
	info, keys, err := openSnapshot(n.Paths.Lib, file)
	if err != nil {
		return &cluster.Error{Code: cluster.CodeBadRequest, Message: err.Error()}
	}
	o.restore, b.snapshot = &info, keys
	if info.ClusterID != n.State.ClusterID {
		return nil
	}
	b.roster = nil
	for key, value := range keys {
		if !strings.HasPrefix(key, cluster.Root+n.State.ClusterID+"/members/") {
			continue
		}
		var m cluster.Member
		if err := json.Unmarshal(value, &m); err != nil {
			return fmt.Errorf("read snapshot: decode %s: %w", key, err)
		}
		b.roster = append(b.roster, m)
	}
	o.inSnapshot = node.HasMember(b.roster, n.Config.Name)
	all, err := api.ListSnapshots(n.Paths)
	if err != nil {
		return err
	}
	o.newer = newerThan(info, all)
	return nil
}

// newerThan is the newest snapshot of the same cluster; nil: it is this one. The state that an
// earlier attempt has given up is none to go back to.
func newerThan(info api.SnapshotInfo, all []api.SnapshotInfo) *api.SnapshotInfo {
	for _, s := range all { // the newest first
		if s.Damaged == "" && s.ClusterID == info.ClusterID && s.Reason != reasonGivenUp {
			if s.At.After(info.At) {
				return &s
			}
			return nil
		}
	}
	return nil
}

func (n *Recovery) nextGeneration(s *api.SnapshotInfo) uint64 {
	last := max(n.host.Standing.Generation().Number, 1)
	if s != nil {
		last = max(last, s.Generation)
	}
	return last + 1
}

// moved says whether the cluster knows this node by another address than it has: then nobody
// finds it, also where it is the only voter and has a quorum by itself.
func (n *Recovery) moved() bool {
	return slices.ContainsFunc(n.World().Members, func(m cluster.Member) bool { return m.Name == n.Config.Name && m.Addr != n.Config.Address })
}

// hasQuorum says whether etcd answers what only a majority can.
func (n *Recovery) hasQuorum(ctx context.Context) bool {
	store, err := n.Store()
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err = store.Identity(ctx)
	return err == nil
}

// currentKeys reads what this node's etcd holds, with or without a quorum, and at
// which revision. While it does not run that is its database, which is some
// seconds behind its log.
func (n *Recovery) currentKeys(ctx context.Context) (map[string][]byte, int64, error) {
	srv := n.host.Etcd()
	if srv == nil {
		return embedded.KeysOf(n.host.EtcdConfig())
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := srv.Client().Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithSerializable())
	if err != nil {
		return nil, 0, fmt.Errorf("read etcd: %w", err)
	}
	keys := make(map[string][]byte, len(r.Kvs))
	for _, kv := range r.Kvs {
		keys[string(kv.Key)] = kv.Value
	}
	return keys, r.Header.Revision, nil
}

// knownFrom brings what was last known up to what the keys say. They may be of
// before that: a member without a quorum cannot tell which of the last entries in
// its log were agreed on.
func (n *Recovery) knownFrom(keys map[string][]byte, revision int64, k node.KnownState) node.KnownState {
	if revision < k.Revision {
		return k
	}
	var kvs []patroni.KV
	for key, value := range keys {
		kvs = append(kvs, patroni.KV{Key: key, Value: value})
	}
	v, _ := patroni.ParseView(n.Config.Cluster, kvs) // what makes no sense is at its zero
	k.Leader, k.Sync, k.Optime = v.Leader, v.Sync, v.Status.Optime
	k.Async = !v.Synchronous()
	if r, err := gate.ParseRecord(keys[n.GateKey()]); err == nil {
		k.Record = &r
	} else {
		k.Record = nil
	}
	k.Position = max(k.Position, n.host.Position())
	return k
}

// noDatabase says why there is nothing to go on with, or "".
func (n *Recovery) noDatabase() string {
	if n.Config.Role != cluster.RoleData {
		return ""
	}
	info, err := patroni.InspectDataDir(n.Config.Postgres.DataDir)
	switch {
	case err != nil:
		return "this node's database cannot be read: " + err.Error()
	case info.SystemID == "":
		return fmt.Sprintf("this node has no database in %s: it never had, or has lost, its copy of the data", n.Config.Postgres.DataDir)
	case info.Running && n.host.Position() != 0: // PostgreSQL answers queries
		return ""
	}
	const cannotStart = "PostgreSQL cannot start on this node, so the recovered cluster would have no primary"
	if err := patroni.CheckStartable(n.Config.Postgres.DataDir); err != nil {
		return fmt.Sprintf("%s: %v. Recover on another data node, or from the backups: pgha help total-loss", cannotStart, err)
	}
	if n.host.StartFailure != nil {
		if reason := n.host.StartFailure(); reason != "" {
			return fmt.Sprintf("%s: %s. Fix that, run systemctl restart pgha, and repeat the command", cannotStart, reason)
		}
	}
	return ""
}

// probeMembers looks who answers. A host that refuses a connection is up, and is
// worth a warning: what runs on it without pgha nobody can say.
func probeMembers(ctx context.Context, members []cluster.Member) (answering, warnings []string) {
	type port struct {
		name string
		port uint16
		err  error
	}
	var wg sync.WaitGroup
	probed := make([][]port, len(members))
	for i, m := range members {
		probed[i] = []port{{name: "pgha", port: m.Ports.API}, {name: "etcd", port: m.Ports.EtcdPeer}}
		if m.Role == cluster.RoleData {
			probed[i] = append(probed[i], port{name: "Patroni", port: m.Ports.Patroni})
		}
		for j := range probed[i] {
			p := &probed[i][j]
			wg.Go(func() {
				d := net.Dialer{Timeout: probeTimeout}
				var c net.Conn
				if c, p.err = d.DialContext(ctx, "tcp", netip.AddrPortFrom(m.Addr, p.port).String()); p.err == nil {
					_ = c.Close() // it was a look
				}
			})
		}
	}
	wg.Wait()
	for i, m := range members {
		if j := slices.IndexFunc(probed[i], func(p port) bool { return p.err == nil }); j >= 0 {
			p := probed[i][j]
			answering = append(answering, fmt.Sprintf("%s answers on %s (%s)", m.Name, netip.AddrPortFrom(m.Addr, p.port).String(), p.name))
		} else if slices.ContainsFunc(probed[i], func(p port) bool { return errors.Is(p.err, syscall.ECONNREFUSED) }) {
			warnings = append(warnings, fmt.Sprintf("the host of %s (%s) is up, though nothing of pgha answers on it: if it is still that node, start pgha there instead", m.Name, m.Addr))
		}
	}
	slices.Sort(answering)
	slices.Sort(warnings)
	return answering, warnings
}
