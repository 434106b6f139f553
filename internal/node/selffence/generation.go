package selffence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// A cluster starts a new generation whenever it is recovered from one node or a snapshot, or moved to another site. Nodes of an
// older generation can still have a quorum among themselves. They must stop serving once they learn that they were replaced
// (docs/design/architecture.md).

const (
	// formerMemberInterval paces attempts to contact a lost node, which may never return.
	formerMemberInterval = 9 * time.Second

	// KeyGeneration is the etcd key of the generation, relative to pgha's prefix.
	KeyGeneration = "generation"
	pathExchange  = "/v1/meet"
)

// Generation identifies an incarnation of the cluster, started by init or by a recovery.
type Generation struct {
	Number uint64    `json:"number"`       // 1 after init; 0 if unknown
	ID     string    `json:"id,omitempty"` // random: two nodes may recover independently
	At     time.Time `json:"at,omitzero"`
	By     string    `json:"by,omitempty"` // the node that started the generation
	// Former lists the members of earlier generations, which must be notified.
	Former []cluster.Member `json:"former,omitempty"`
	// Site is the active site, "" for the default site. Proof shows that a data node chose it.
	Site  string `json:"site,omitempty"`
	Proof []byte `json:"proof,omitempty"`
	// Kept names the members that follow this generation. Ancestors are the IDs of the generations from which it descends.
	Kept      []string `json:"kept,omitempty"`
	Ancestors []string `json:"ancestors,omitempty"`
	// TookOver stops a former cluster whatever its WAL shows: the operator said so, or its archive had just fallen silent.
	TookOver bool `json:"took_over,omitempty"`
	// Detached marks a test copy and its descendants. The copy and the original ignore each other.
	Detached bool `json:"detached,omitempty"`
}

// Ref returns the fields that identify g.
func (g Generation) Ref() cluster.GenerationRef {
	return cluster.GenerationRef{Number: g.Number, ID: g.ID, At: g.At}
}

// Replaces reports whether g, which was found in the backup repository, claims the place of old.
func (g Generation) Replaces(old Generation) bool {
	return g.Detached == old.Detached && g.supersedes(old)
}

// DecideRival reports whether a cluster ignores the later generation g in its repository. If the cluster has kept archiving while
// g began, it was not lost, and g is a test copy that could not see that.
func DecideRival(g Generation, keptArchiving bool) bool { return keptArchiving && !g.TookOver }

// supersedes reports whether g, which is not in doubt, replaces old.
func (g Generation) supersedes(old Generation) bool {
	return cluster.DecideStanding(old.Ref(), g.Ref(), true) == cluster.StandingLater
}

// Values of Fence.Kind.
const (
	KindReplaced       = "replaced" // this node's generation was superseded
	KindDiskRolledBack = "older"    // peers have seen a newer state of this disk
)

// Fence records why a node is permanently out of service. It survives restarts.
type Fence struct {
	Kind string    `json:"kind"`
	At   time.Time `json:"at"`
	Text string    `json:"text"`
	ToDo []string  `json:"to_do"` // of versions up to 0.5.0; the steps depend on the present state of the other nodes
}

// generationFile is the persisted generation and fence.
type generationFile struct {
	// Own includes Former, because a recovery has no quorum to read it from.
	Own       Generation  `json:"own"`
	Fence     *Fence      `json:"barred,omitempty"`
	Following *Generation `json:"following,omitempty"` // see [Monitor.Following]
	JoinPeer  string      `json:"join_peer,omitempty"` // see [Monitor.JoinPeer]
	// Successor is the generation that has fenced this node. LeftBehind lists the members that it or Following does not keep, and
	// that have not heard of it from this node yet.
	Successor  *Generation      `json:"successor,omitempty"`
	LeftBehind []cluster.Member `json:"left_behind,omitempty"`
}

// file returns the state to persist. m.mu must be held.
func (m *Monitor) file() generationFile {
	return generationFile{Own: m.generation, Fence: m.fence, Following: m.following, JoinPeer: m.joinPeer,
		Successor: m.successor, LeftBehind: m.leftBehind}
}

// publish passes the generations to the rest of the node. m.mu must be held.
func (m *Monitor) publish() {
	m.n.SetGenerations(node.Generations{Joined: m.generation.Ref(), Newest: m.newest().Ref(), Detached: m.generation.Detached})
}

func (m *Monitor) save(f generationFile) error {
	defer m.n.Paths.UpdateSpare(m.n.Paths.Generation())
	return fsx.WriteJSON(m.n.Paths.Generation(), f, 0o600)
}

// Generation returns this node's generation.
func (m *Monitor) Generation() Generation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.generation
}

// SetGeneration durably sets this node's generation. If this node started g, its fence ends with [Monitor.Resume] or a restart.
func (m *Monitor) SetGeneration(g Generation) error { return m.JoinGeneration(g, "") }

// JoinGeneration is SetGeneration for a follower, whose etcd member will start empty and contact peerURL.
func (m *Monitor) JoinGeneration(g Generation, peerURL string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.file()
	f.Own, f.JoinPeer = g, peerURL
	if g.By == m.n.Config.Name && g.Number > m.generation.Number {
		f.Fence, f.Successor = nil, nil
		if g.Detached {
			f.LeftBehind, m.leftBehind = nil, nil
		}
		if m.fence != nil { // first, because a removal without a fence cannot be overruled
			if err := m.n.UpdateState(func(s *config.State) { s.Removed = nil }); err != nil {
				return err
			}
		}
	}
	if f.Following != nil && !f.Following.supersedes(g) {
		f.Following = nil
	}
	if err := m.save(f); err != nil {
		return fmt.Errorf("note generation: %w", err)
	}
	if m.following != f.Following {
		m.deps.SupersedeGate(false)
	}
	m.generation, m.following, m.joinPeer = g, f.Following, peerURL
	m.publish()
	signal(m.announceCh)
	return nil
}

// Resume returns a fenced node to service after it has started a generation, unless a later one has replaced that already.
func (m *Monitor) Resume() error {
	m.stopMu.Lock()
	defer m.stopMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fence == nil || m.newest().supersedes(m.generation) {
		return nil
	}
	m.fence, m.successor, m.fencedCh = nil, nil, make(chan struct{})
	m.removal.Store(nil)
	m.deps.FenceGate("")
	for range m.startBlocks.Swap(0) {
		m.deps.Holds.UnblockStarts()
	}
	for _, code := range []api.Code{api.CodeFenced, api.CodeFencedStop, api.CodeFencedFile, api.CodeRemoved, api.CodeRemovedStop} {
		m.n.Problem(code, nil)
	}
	return m.save(m.file())
}

// blockStarts keeps the managed processes stopped until [Monitor.Resume].
func (m *Monitor) blockStarts() {
	m.deps.Holds.BlockStarts()
	m.startBlocks.Add(1)
}

// fenceNode takes this node out of service permanently. It closes the gate immediately, then stops etcd, PostgreSQL and HAProxy.
func (m *Monitor) fenceNode(f Fence) {
	m.mu.Lock()
	earlier := m.fence
	// A rolled-back node that missed its replacement would go on advising a recovery of its own.
	if earlier != nil && (earlier.Kind == KindReplaced || f.Kind != KindReplaced) {
		m.mu.Unlock()
		return
	}
	f.At = time.Now().UTC()
	m.fence = &f
	// Close the gate before the write, which may fail.
	m.deps.FenceGate(f.Text)
	if earlier == nil {
		close(m.fencedCh)
	}
	err := m.save(m.file())
	m.mu.Unlock()
	if f.Kind == KindReplaced { // allow a reset, as for any removed node
		err = errors.Join(err,
			m.n.UpdateState(func(s *config.State) { s.Removed = &config.Removal{At: f.At.Truncate(time.Second), Why: f.Text} }))
	}
	m.n.Log.Error("this node is out of service", "kind", f.Kind, "why", f.Text)
	m.n.Problem(api.CodeFencedFile, err)
	go func() { _ = m.StopIfFenced(context.Background()) }() // failures are recorded as problems
}

// StopIfFenced stops the managed processes of a fenced node and prevents the reconciler from restarting them.
func (m *Monitor) StopIfFenced(ctx context.Context) error {
	m.stopMu.Lock()
	defer m.stopMu.Unlock()
	f := m.Fenced()
	if f == nil {
		return nil
	}
	m.blockStarts()
	m.n.SetEtcdState("out of service")
	m.n.SetWaitReason("out of service: " + f.Text)
	m.n.Problem(api.CodeFenced, errors.New(f.Text))
	m.deps.FenceGate(f.Text)
	m.stopProcesses(ctx, api.CodeFencedStop)
	return nil
}

func (m *Monitor) fencedStatus(f Fence) api.Status {
	if f.Kind == KindDiskRolledBack {
		return m.outOfServiceStatus(api.CodeDiskRolledBack, f.Text)
	}
	return m.outOfServiceStatus(api.CodeGenerationReplaced, f.Text)
}

// outOfServiceStatus returns a status that has one condition and no view of the cluster. Package health adds the next steps.
func (m *Monitor) outOfServiceStatus(code api.Code, message string) api.Status {
	return api.Status{
		Cluster: m.n.State.ClusterName, ClusterID: m.n.State.ClusterID, SeenBy: m.n.Config.Name, At: time.Now(), Health: api.Unknown,
		Members: []api.MemberStatus{}, Verdict: message, Problems: []string{message},
		Promise:    api.Promise{Text: "not known, because this node is out of service"},
		Conditions: api.Conditions{code.New(message, "").On(m.n.Config.Name)},
	}
}

// lossNote continues the reason for which a data node of a replaced generation stops.
func (m *Monitor) lossNote(own Generation) string {
	if m.n.Config.Role != cluster.RoleData {
		return ""
	}
	return fmt.Sprintf("; the last commits of generation %d may exist only on this node, and are then lost to the cluster", own.Number)
}

func (m *Monitor) replacedFence(own, newer Generation) Fence {
	return Fence{
		Kind: KindReplaced,
		Text: fmt.Sprintf("this node belongs to generation %d of cluster %s, which %s has replaced by generation %d at %s%s",
			own.Number, m.n.State.ClusterName, newer.By, newer.Number, newer.At.UTC().Format("2006-01-02 15:04:05Z"), m.lossNote(own)),
	}
}

func (m *Monitor) rollbackFence(peer string, seen, local mark) Fence {
	loss := ""
	if m.n.Config.Role == cluster.RoleData {
		loss = "; commits that it acknowledged without a replica may exist only on this node"
	}
	return Fence{
		Kind: KindDiskRolledBack,
		Text: fmt.Sprintf("this node's disk is older than what %s has seen of it (start %d mark %d there, start %d mark %d here): "+
			"it was restored from a snapshot or a copy, and must not vote or serve clients%s",
			peer, seen.Start, seen.Beat, local.Start, local.Beat, loss),
	}
}

// GenerationFromKeys returns the generation stored in a cluster's etcd keys, or the zero value.
func GenerationFromKeys(keys map[string][]byte, clusterID string) (g Generation, err error) {
	return decodeGeneration(keys[cluster.Root+clusterID+"/"+KeyGeneration])
}

func decodeGeneration(value []byte) (g Generation, err error) {
	if value == nil {
		return g, nil
	}
	if err := json.Unmarshal(value, &g); err != nil {
		return g, fmt.Errorf("decode generation: %w", err)
	}
	return g, nil
}

// ReadGeneration returns the generation stored in etcd, or the zero value.
func ReadGeneration(ctx context.Context, c *clientv3.Client, clusterID string) (Generation, error) {
	r, err := c.Get(ctx, cluster.Root+clusterID+"/"+KeyGeneration)
	if err != nil {
		return Generation{}, fmt.Errorf("read generation: %w", err)
	}
	return GenerationFromKeys(byKey(r.Kvs), clusterID)
}

func byKey(kvs []*mvccpb.KeyValue) map[string][]byte {
	keys := map[string][]byte{}
	for _, kv := range kvs {
		keys[string(kv.Key)] = kv.Value
	}
	return keys
}

// Reconcile adopts the generation from etcd and records the last known cluster state. Both must come from a quorum read, because
// a lagging member's data may be stale.
func (m *Monitor) Reconcile(w node.World) error {
	if !w.ViewFresh {
		return nil // no quorum
	}
	g, err := decodeGeneration(w.Generation)
	if err != nil {
		return err
	}
	if g.Number == 0 { // never recovered
		g.Number = 1
	}
	own := m.Generation()
	if own.Number == 0 || g.supersedes(own) || g.ID == own.ID && (!fsx.SameJSON(g.Former, own.Former) || m.JoinPeer() != "") {
		if g.Site != own.Site && !m.isSigned(g) {
			return errors.New("etcd names another active site, which no data node has chosen: check the witness (SECURITY.md)")
		}
		if err := m.SetGeneration(g); err != nil {
			return err
		}
	}
	if read := (&roster{Generation: g.Ref(), Revision: w.Revision, Members: w.Members}); read.isOf(m.Newest()) {
		m.roster.Store(read)
	}
	return m.n.RecordKnownState(w, w.Record, w.Revision, m.deps.Position())
}

// LostMembers returns the members that a quorum recovery dropped.
func (m *Monitor) LostMembers() []cluster.Member { return m.Generation().Former }

// ReadLostMembers is like LostMembers but uses a quorum read, because the local copy may be missing after a start.
func (m *Monitor) ReadLostMembers(ctx context.Context) ([]cluster.Member, error) {
	c, err := m.n.Etcd()
	if err != nil {
		return nil, err
	}
	g, err := ReadGeneration(ctx, c, m.n.State.ClusterID)
	return g.Former, err
}
