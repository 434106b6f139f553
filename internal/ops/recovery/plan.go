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
	"pgha/internal/base/pgdata"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// probeTimeout limits a connection attempt to another member.
const probeTimeout = 1500 * time.Millisecond

// recoverObservation is the input of decideRecover.
type recoverObservation struct {
	self, clusterID string
	witness         bool
	dataNodes       []string // from the member list
	outOfService    string   // the reason, or ""
	diskRolledBack  bool     // is the cause of outOfService
	replaced        bool     // a later generation is the cause of outOfService
	quorum          bool
	reachable       []string            // other members in service whose ports answer, with the port
	etcdProblem     string              // why the local etcd is unreadable, or ""
	databaseProblem string              // why the local database is unusable, or ""
	commits         node.CommitCoverage // by the node's own records; see [recoverObservation.coverage]
	snapshot        *api.SnapshotInfo   // nil: recover from this node's own etcd
	inSnapshot      bool                // the snapshot lists this node as a member
	newer           *api.SnapshotInfo   // the newest local snapshot, if newer
	repository      repositoryView
	req             api.RecoverRequest
}

// coverage is the verdict that the plan shows, and that decides whether the operator must accept a loss.
func (o recoverObservation) coverage() node.CommitCoverage { return o.repository.correct(o.commits) }

// decideRecover returns the reason to refuse a recovery on this node, or "". It never infers from silence that a member is lost;
// the operator declares that.
func decideRecover(o recoverObservation) string {
	r := o.snapshot
	acceptsLoss := o.req.AllowDataLoss || o.req.Detach // a copy takes nothing from the original
	switch {
	case o.witness:
		return fmt.Sprintf("this is a witness: it has no data and cannot decrypt the cluster's secrets. "+
			"Run the command on a data node (%s)", strings.Join(o.dataNodes, ", "))
	case o.req.Detach && o.req.Repository != api.RepositoryChoice{}:
		return "a detached cluster does not use the backup repository: omit --take-over, --overrule and --no-replay"
	case o.outOfService != "" && !o.diskRolledBack && !o.replaced:
		return o.outOfService
	case o.replaced && !o.req.Repository.Overrule && !o.req.Detach:
		return o.outOfService + ". If that generation was a mistake, replace it and lose its commits: --overrule"
	case o.diskRolledBack && !acceptsLoss:
		return o.outOfService + ". If no other node can continue, accept the loss of commits: --allow-data-loss"
	case r != nil && r.ClusterID != o.clusterID:
		return fmt.Sprintf("the snapshot is of cluster %s (%s), this node belongs to cluster %s", r.Cluster, r.ClusterID, o.clusterID)
	case r != nil && !o.inSnapshot:
		return fmt.Sprintf("%s is not on the snapshot's member list: restore a later snapshot, or run the command on a listed node", o.self)
	case r == nil && o.quorum:
		return "the cluster has quorum: there is nothing to recover (pgha status)"
	case len(o.reachable) > 0:
		return reachableText(o.reachable)
	case r == nil && o.etcdProblem != "":
		return unreadableEtcdText(o.etcdProblem)
	case o.databaseProblem != "" && !o.repository.isRestorable():
		return o.databaseProblem
	case o.databaseProblem != "" && !acceptsLoss:
		return o.databaseProblem + ". To continue without a primary, and restore the backups afterwards: --allow-data-loss"
	case r != nil && o.newer != nil && !o.req.Older:
		return fmt.Sprintf("there is a newer snapshot, %s of %s: restore that, or add --older",
			o.newer.File, o.newer.At.Local().Format(time.DateTime))
	}
	if refusal := decideRepository(o.repository, o.req.Repository); refusal != "" {
		return refusal
	}
	if commits := o.coverage(); !commits.Complete && !acceptsLoss {
		return commits.Text + ". To continue anyway and accept the loss of commits: --allow-data-loss"
	}
	return ""
}

// planHandler serves the recovery plan.
func (r *Recovery) planHandler(w http.ResponseWriter, request *http.Request) {
	var req api.RecoverRequest
	if err := api.Read(w, request, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	p, _, err := r.planRecovery(request.Context(), req)
	api.Reply(w, p, err)
}

// sourceState is the state from which a recovery starts.
type sourceState struct {
	keys      map[string][]byte // of this node's etcd; nil if unreadable
	snapshot  map[string][]byte // of the snapshot to restore
	lastKnown node.KnownState
	members   []cluster.Member  // of the source keyspace
	memberIDs map[string]uint64 // etcd members, by peer URL
	// newMember is this node if it was never a member of the cluster, otherwise nil.
	newMember *cluster.Member
	// kept are the other members that follow the new generation. All the rest are lost.
	kept []cluster.Member
	// serving means that this node is the primary and keeps its write lease.
	serving bool
	lost    []cluster.Member

	repository repositoryView
	data       dataStep
	lacksData  bool // the generation starts without a primary
	// tookOver and detached are the fields of [selffence.Generation].
	tookOver, detached bool
}

// planRecovery runs all preflight checks and changes nothing.
func (r *Recovery) planRecovery(ctx context.Context, req api.RecoverRequest) (api.RecoverPlan, sourceState, error) {
	p := api.RecoverPlan{Node: r.n.Config.Name, Cluster: r.n.State.ClusterName, Lost: []string{}}
	o := recoverObservation{
		self: r.n.Config.Name, clusterID: r.n.State.ClusterID, witness: r.n.Config.Role != cluster.RoleData,
		dataNodes: r.n.DataNodes(), req: req,
	}
	if b := r.deps.SelfFence.Fenced(); b != nil {
		o.diskRolledBack = b.Kind == selffence.KindDiskRolledBack
		o.replaced = b.Kind == selffence.KindReplaced
		o.outOfService = b.Text
	}
	if removal := r.deps.SelfFence.Removal(); removal != nil && !o.replaced {
		o.diskRolledBack = false // the cluster has gone on without this node
		o.outOfService = removal.Text(r.n.State.ClusterName) + ": " + config.RemovalRemedy
	}
	if o.outOfService == "" {
		r.awaitEtcd(ctx)
	}
	o.quorum = r.hasQuorum(ctx) && !r.hasAddressChanged()
	b, err := r.readLocalState(ctx)
	if err != nil {
		o.etcdProblem = err.Error()
	}
	if w := r.n.World(); req.File == "" && !w.IsRemote(r.n.Config.Name) && !r.hasAddressChanged() && o.outOfService == "" && !req.Detach {
		// Remote members have no vote and cannot be promoted, so they are no obstacle.
		b.kept = slices.DeleteFunc(r.n.OtherMembers(), func(m cluster.Member) bool { return !w.Settings.IsRemote(m) })
	}
	if req.File != "" {
		if err := r.planRestore(req.File, &o, &b); err != nil {
			return p, b, err
		}
		p.Snapshot = o.snapshot
	}
	o.commits, o.databaseProblem = r.coverage(b), r.databaseProblem()
	others := slices.DeleteFunc(slices.Clone(b.members), func(m cluster.Member) bool { return m.Name == r.n.Config.Name })
	// Add the members that this node knows, which may have joined after the snapshot.
	for _, m := range r.n.OtherMembers() {
		if !node.HasMember(others, m.Name) {
			others = append(others, m)
		}
	}
	b.lost = b.withoutKept(others)
	o.reachable, p.Warnings = r.probeInService(ctx, b.lost)
	p.Lost = append(p.Lost, node.MemberNames(b.lost)...)
	r.planData(ctx, &o, &b)
	commits := o.coverage()
	p.Generation, p.Complete, p.Holds = r.nextGeneration(o.snapshot, o.repository), commits.Complete, commits.Text
	p.Repository, p.Detached = o.repository.describe(req.Repository, time.Now()), req.Detach
	if b.lacksData {
		p.Warnings = append(p.Warnings, "the cluster has no primary until its data is restored from the backups")
	}
	if r.n.World().Settings.Strict && !req.Detach {
		p.Warnings = append(p.Warnings, "in strict mode, writes wait until a second data node has joined")
	}
	p.Warnings = append(p.Warnings, ops.WALConsumerNotes(b.endangeredSlots(r.n.World().Settings, p.Complete))...)
	p.Refusal = decideRecover(o)
	return p, b, context.Cause(ctx) // to an interrupted check, every member seems lost
}

// endangeredSlots returns the physical slots whose consumers may not follow the recovery. They follow an ordinary promotion of a node
// that has every commit. Without data, the restore that comes next names them.
func (s sourceState) endangeredSlots(settings cluster.Settings, hasEveryCommit bool) []string {
	if s.detached || s.lacksData || hasEveryCommit && !s.data.fork {
		return nil
	}
	return settings.Slots
}

// planData adds the repository to o, and what it means for this node's data to b.
func (r *Recovery) planData(ctx context.Context, o *recoverObservation, b *sourceState) {
	b.lacksData, b.detached = o.databaseProblem != "", o.req.Detach
	switch {
	case o.witness || len(o.reachable) > 0: // refused anyway
	case b.detached:
		end, _ := pgdata.FindWALEnd(ctx, r.n.Config.Postgres.DataDir) // databaseProblem names the cause
		b.repository, b.data = repositoryView{end: end}, dataStep{fork: true}
	case b.lacksData:
		b.repository = r.readRepository(ctx)
		o.commits = b.repository.correct(o.commits)
		b.repository.comparison = comparison{} // a restore will bring the newer commits
	default:
		b.repository = r.readRepository(ctx)
		b.data = decideDataStep(b.repository, o.req.Repository)
	}
	o.repository = b.repository
}

// probeInService is [probeMembers] without the members that say that they neither vote nor serve.
func (r *Recovery) probeInService(ctx context.Context, members []cluster.Member) (reachable, warnings []string) {
	members = slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool {
		return m.Addr == r.n.Config.Address // this node has taken over that member's address
	})
	if reachable, warnings = probeMembers(ctx, members); len(reachable) == 0 {
		return nil, warnings
	}
	reports := r.n.Peers.FetchReports(ctx, members)
	return probeMembers(ctx, slices.DeleteFunc(members, func(m cluster.Member) bool {
		report := reports[m.Name]
		return report.OutOfService != "" || report.ActiveConditions().Has(api.CodeFenced) // version 0.5.0 has only the condition
	}))
}

// checkStillLost refuses if a member has returned during a long step.
func (r *Recovery) checkStillLost(ctx context.Context, members []cluster.Member) error {
	if reachable, _ := r.probeInService(ctx, members); len(reachable) > 0 {
		return cluster.Errorf(cluster.CodeConflict, "%s", reachableText(reachable))
	}
	return context.Cause(ctx)
}

func reachableText(reachable []string) string {
	return strings.Join(reachable, "; ") + ": use the remaining members, or power them off before recovering without them"
}

// readLocalState reads this node's etcd. After an error, the result has everything but the keys.
func (r *Recovery) readLocalState(ctx context.Context) (sourceState, error) {
	b := sourceState{members: r.n.World().Members, lastKnown: r.n.LastKnown(), memberIDs: map[string]uint64{}}
	if srv := r.deps.Etcd(); srv != nil {
		if st, err := srv.Status(ctx); err == nil {
			for _, m := range st.Members {
				b.memberIDs[m.PeerURL] = m.ID
			}
		}
	}
	keys, revision, err := r.currentKeys(ctx)
	if err == nil {
		b.keys, b.lastKnown = keys, r.updateLastKnown(keys, revision, b.lastKnown)
	}
	return b, err
}

func (s sourceState) withoutKept(members []cluster.Member) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return node.HasMember(s.kept, m.Name) })
}

func unreadableEtcdText(cause string) string {
	return fmt.Sprintf("this node's etcd cannot be read (%s): restore a snapshot (pgha snapshot list, pgha snapshot restore FILE)", cause)
}

// planRestore adds the snapshot's contents to o and b.
func (r *Recovery) planRestore(file string, o *recoverObservation, b *sourceState) error {
	info, keys, err := openSnapshot(r.n.Paths.Lib, file)
	if err != nil {
		return &cluster.Error{Code: cluster.CodeBadRequest, Message: err.Error()}
	}
	o.snapshot, b.snapshot = &info, keys
	if info.ClusterID != r.n.State.ClusterID {
		return nil
	}
	b.members = nil
	for key, value := range keys {
		if !strings.HasPrefix(key, cluster.Root+r.n.State.ClusterID+"/members/") {
			continue
		}
		var m cluster.Member
		if err := json.Unmarshal(value, &m); err != nil {
			return fmt.Errorf("read snapshot: decode %s: %w", key, err)
		}
		b.members = append(b.members, m)
	}
	o.inSnapshot = node.HasMember(b.members, r.n.Config.Name)
	all, err := api.ListSnapshots(r.n.Paths)
	if err != nil {
		return err
	}
	o.newer = newerSnapshot(info, all)
	return nil
}

// newerSnapshot returns the cluster's newest snapshot if it is newer than info, or nil. It ignores states that an earlier restore
// replaced, and the snapshots of changes, which a restore may be meant to undo.
func newerSnapshot(info api.SnapshotInfo, all []api.SnapshotInfo) *api.SnapshotInfo {
	for _, s := range all { // the newest first
		if s.Damaged == "" && s.ClusterID == info.ClusterID && s.Reason != reasonBeforeRestore && s.Reason != reasonChange {
			if s.Compare(info) > 0 {
				return &s
			}
			return nil
		}
	}
	return nil
}

func (r *Recovery) nextGeneration(s *api.SnapshotInfo, v repositoryView) uint64 {
	last := max(r.deps.SelfFence.Newest().Number, v.later.Number, 1)
	if s != nil {
		last = max(last, s.Generation)
	}
	return last + 1
}

// hasAddressChanged reports whether the member list has a stale address for this node. The node is then unreachable, even if it
// has a quorum as the only voter.
func (r *Recovery) hasAddressChanged() bool {
	return slices.ContainsFunc(r.n.World().Members,
		func(m cluster.Member) bool { return m.Name == r.n.Config.Name && m.Addr != r.n.Config.Address })
}

// hasQuorum reports whether etcd serves a linearizable read.
func (r *Recovery) hasQuorum(ctx context.Context) bool {
	store, err := r.n.Store()
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err = store.Identity(ctx)
	return err == nil
}

// currentKeys returns the local etcd's keys and revision, with or without a quorum. If etcd is stopped, it reads the database
// file, which lags the log by a few seconds.
func (r *Recovery) currentKeys(ctx context.Context) (map[string][]byte, int64, error) {
	srv := r.deps.Etcd()
	if srv == nil {
		return embedded.KeysOf(r.deps.EtcdConfig())
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	resp, err := srv.Client().Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithSerializable())
	if err != nil {
		return nil, 0, fmt.Errorf("read etcd: %w", err)
	}
	keys := make(map[string][]byte, len(resp.Kvs))
	for _, kv := range resp.Kvs {
		keys[string(kv.Key)] = kv.Value
	}
	return keys, resp.Header.Revision, nil
}

// updateLastKnown updates k from keys, unless they are older. That can happen because a member without a quorum cannot tell which
// of its last log entries were committed.
func (r *Recovery) updateLastKnown(keys map[string][]byte, revision int64, k node.KnownState) node.KnownState {
	if revision < k.Revision {
		return k
	}
	var kvs []patroni.KV
	for key, value := range keys {
		kvs = append(kvs, patroni.KV{Key: key, Value: value})
	}
	v, _ := patroni.ParseView(r.n.Config.Cluster, kvs) // invalid keys yield zero values
	k.Leader, k.Sync, k.Optime = v.Leader, v.Sync, v.Status.Optime
	k.Async = !v.Synchronous()
	if record, err := gate.ParseRecord(keys[r.n.GateKey()]); err == nil {
		k.Record = &record
	} else {
		k.Record = nil
	}
	k.Position = max(k.Position, r.deps.WALPosition())
	return k
}

// databaseProblem returns the reason why the local database is unusable, or "".
func (r *Recovery) databaseProblem() string {
	if r.n.Config.Role != cluster.RoleData {
		return ""
	}
	info, err := patroni.InspectDataDir(r.n.Config.Postgres.DataDir)
	switch {
	case err != nil:
		return "this node's database cannot be read: " + err.Error()
	case info.Unfinished != "": // CheckStartable names it
	case info.SystemID == "":
		return fmt.Sprintf("this node has no database in %s: it never had, or has lost, its copy of the data", r.n.Config.Postgres.DataDir)
	case info.Running && r.deps.WALPosition() != 0: // PostgreSQL answers queries
		return ""
	}
	const cannotStart = "PostgreSQL cannot start on this node, so the recovered cluster would have no primary"
	if err := patroni.CheckStartable(r.n.Config.Postgres.DataDir); err != nil {
		return fmt.Sprintf("%s: %v", cannotStart, err)
	}
	if r.deps.StartFailure != nil {
		if reason := r.deps.StartFailure(); reason != "" {
			return fmt.Sprintf("%s: %s. Fix that, run systemctl restart pgha, and repeat the command", cannotStart, reason)
		}
	}
	return ""
}

// probeMembers reports the members that accept connections. It warns about a host that refuses them: the host is up, and may run
// processes outside pgha's control.
func probeMembers(ctx context.Context, members []cluster.Member) (reachable, warnings []string) {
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
				c, p.err = d.DialContext(ctx, "tcp", netip.AddrPortFrom(m.Addr, p.port).String())
				if p.err == nil {
					_ = c.Close() // only a probe
				}
			})
		}
	}
	wg.Wait()
	for i, m := range members {
		if j := slices.IndexFunc(probed[i], func(p port) bool { return p.err == nil }); j >= 0 {
			p := probed[i][j]
			reachable = append(reachable, fmt.Sprintf("%s answers on %s (%s)", m.Name, netip.AddrPortFrom(m.Addr, p.port).String(), p.name))
		} else if slices.ContainsFunc(probed[i], func(p port) bool { return errors.Is(p.err, syscall.ECONNREFUSED) }) {
			warnings = append(warnings,
				fmt.Sprintf("the host of %s (%s) is up, but refuses connections to pgha's ports: if it is still that node, "+
					"start pgha there instead", m.Name, m.Addr))
		}
	}
	slices.Sort(reachable)
	slices.Sort(warnings)
	return reachable, warnings
}
