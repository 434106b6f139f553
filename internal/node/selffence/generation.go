package selffence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// A cluster starts a new generation whenever it is recovered from one surviving node or from a snapshot. Nodes of an older
// generation can still have a quorum among themselves. They must stop serving once they learn that they were replaced
// (docs/architecture.md).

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
}

// supersedes reports whether g replaces old. Of two independently started generations the later wins; any order would do if all
// nodes agree on it.
func (g Generation) supersedes(old Generation) bool {
	switch {
	case old.Number == 0 || g.Number == 0:
		return false // an unknown generation cannot be compared
	case g.Number != old.Number:
		return g.Number > old.Number
	case g.ID == old.ID:
		return false
	case !g.At.Equal(old.At):
		return g.At.After(old.At)
	}
	return g.ID > old.ID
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
	ToDo []string  `json:"to_do"`
}

// generationFile is the persisted generation and fence.
type generationFile struct {
	// Own includes Former, because a recovery has no quorum to read it from.
	Own   Generation `json:"own"`
	Fence *Fence     `json:"barred,omitempty"`
}

// Generation returns this node's generation.
func (n *Monitor) Generation() Generation {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.generation
}

// SetGeneration durably sets this node's generation. If this node started g, its fence is lifted from the next daemon start.
func (n *Monitor) SetGeneration(g Generation) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	fence := n.fence
	if g.By == n.Config.Name && g.Number > n.generation.Number {
		fence = nil
	}
	if err := fsx.WriteJSON(n.Paths.Generation(), generationFile{Own: g, Fence: fence}, 0o600); err != nil {
		return fmt.Errorf("note generation: %w", err)
	}
	n.generation = g
	return nil
}

// fenceNode takes this node out of service permanently. It closes the gate immediately, then stops etcd, PostgreSQL and HAProxy.
func (n *Monitor) fenceNode(f Fence) {
	n.mu.Lock()
	if n.fence != nil {
		n.mu.Unlock()
		return
	}
	f.At = time.Now().UTC()
	n.fence = &f
	// Close the gate before the write, which may fail.
	n.host.FenceGate(f.Text)
	close(n.fencedCh)
	err := fsx.WriteJSON(n.Paths.Generation(), generationFile{Own: n.generation, Fence: &f}, 0o600)
	n.mu.Unlock()
	if f.Kind == KindReplaced { // allow a reset, as for any removed node
		err = errors.Join(err,
			n.UpdateState(func(s *config.State) { s.Removed = &config.Removal{At: f.At.Truncate(time.Second), Why: f.Text} }))
	}
	n.Log.Error("this node is out of service", "kind", f.Kind, "why", f.Text)
	n.Problem(api.CodeFencedFile, err)
	go func() { _ = n.StopIfFenced(context.Background()) }() // failures are recorded as problems
}

// StopIfFenced stops the managed processes of a fenced node and prevents the reconciler from restarting them.
func (n *Monitor) StopIfFenced(ctx context.Context) error {
	f := n.Fenced()
	if f == nil {
		return nil
	}
	n.host.Holds.BlockStarts()
	n.SetEtcdState("out of service")
	n.SetWaitReason("out of service: " + f.Text)
	n.Problem(api.CodeFenced, errors.New(f.Text))
	n.host.FenceGate(f.Text)
	n.stopProcesses(ctx, api.CodeFencedStop)
	return nil
}

func (n *Monitor) fencedStatus(f Fence) api.Status {
	if f.Kind == KindDiskRolledBack {
		return n.outOfServiceStatus(api.CodeDiskRolledBack, f.Text, f.ToDo...)
	}
	return n.outOfServiceStatus(api.CodeGenerationReplaced, f.Text, f.ToDo...)
}

// outOfServiceStatus returns a status that has one condition and no view of the cluster.
func (n *Monitor) outOfServiceStatus(code api.Code, message string, remedies ...string) api.Status {
	return api.Status{
		Cluster: n.State.ClusterName, ClusterID: n.State.ClusterID, SeenBy: n.Config.Name, At: time.Now(), Health: api.Unknown,
		Members: []api.MemberStatus{}, Verdict: message, ToDo: remedies, Problems: []string{message},
		Conditions: api.Conditions{code.New(message, strings.Join(remedies, "; ")).On(n.Config.Name)},
	}
}

func replacedFence(clusterName string, own, newer Generation) Fence {
	return Fence{
		Kind: KindReplaced,
		Text: fmt.Sprintf("this node belongs to generation %d of cluster %s, which %s has replaced by generation %d at %s",
			own.Number, clusterName, newer.By, newer.Number, newer.At.UTC().Format("2006-01-02 15:04:05Z")),
		ToDo: []string{"pgha reset here (its data is moved aside, not deleted), then join again with a token of " +
			newer.By + " (pgha token create)"},
	}
}

func rollbackFence(name, peer string, seen, local mark) Fence {
	return Fence{
		Kind: KindDiskRolledBack,
		Text: fmt.Sprintf("this node's disk is older than what %s has seen of it (start %d mark %d there, start %d mark %d here): "+
			"it was restored from a snapshot or a copy, and must not vote or serve clients",
			peer, seen.Start, seen.Beat, local.Start, local.Beat),
		ToDo: []string{
			fmt.Sprintf("if the others have a quorum: pgha reset --force here, pgha member replace %s on another node, "+
				"then pgha join here with the token that it prints; the data is copied again", name),
			"if no other node can continue: pgha recover quorum on the data node that was never rolled back, or rolled back the least",
		},
	}
}

// exchangeMessage is both the request and the response in an exchange of generations and marks.
type exchangeMessage struct {
	Generation Generation `json:"generation"`
	Mark       mark       `json:"mark"`          // the sender's mark
	Seen       mark       `json:"seen"`          // the newest mark received from the recipient
	Ack        string     `json:"ack,omitempty"` // confirms the sender's run that the recipient last saw
}

func (n *Monitor) messageFor(name string) exchangeMessage {
	n.mu.Lock()
	defer n.mu.Unlock()
	g := n.generation
	g.Former = nil
	return exchangeMessage{Generation: g, Mark: n.marks.latest(), Seen: n.marks.lastSeen(name), Ack: n.acks[name]}
}

// processMessage handles a message from the authenticated node name, and fences this node if necessary.
func (n *Monitor) processMessage(name string, m exchangeMessage) {
	n.mu.Lock()
	own, local := n.generation, n.marks.latest()
	rolledBack := n.marks.isMissing(m.Seen)
	if !rolledBack {
		n.acks[name] = m.Seen.Run
	}
	n.marks.recordPeer(name, m.Mark, m.Ack)
	n.mu.Unlock()
	switch {
	case m.Generation.supersedes(own):
		n.fenceNode(replacedFence(n.State.ClusterName, own, m.Generation))
	case own.supersedes(m.Generation):
		// The peer learns this from the exchange, or its message is stale.
	case rolledBack:
		n.fenceNode(rollbackFence(n.Config.Name, name, m.Seen, local))
	}
}

// ObserveGeneration handles a generation that was verified outside an exchange, and fences this node if g supersedes its own. It
// reports whether g itself is superseded.
func (n *Monitor) ObserveGeneration(g Generation) (stale bool) {
	own := n.Generation()
	if g.supersedes(own) {
		n.fenceNode(replacedFence(n.State.ClusterName, own, g))
	}
	return own.supersedes(g)
}

// handleExchange also serves former members, which must learn that they were replaced.
func (n *Monitor) handleExchange(w http.ResponseWriter, r *http.Request) {
	var in exchangeMessage
	id, err := n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &in)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	out := n.messageFor(id.Node) // before the caller's mark is recorded
	if !node.HasMember(n.World().Members, id.Node) || n.CheckNotReplaced(r, id.Node) != nil {
		// A former member gets only the generation. Its message must not fence this node, and it must not see its successor's marks.
		api.Reply(w, exchangeMessage{Generation: out.Generation}, nil)
		return
	}
	n.processMessage(id.Node, in)
	api.Reply(w, out, nil)
}

// exchangeWith exchanges messages with m and reports whether m responded.
func (n *Monitor) exchangeWith(ctx context.Context, m cluster.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, node.PeerTimeout)
	defer cancel()
	var out exchangeMessage
	err := n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathExchange, n.messageFor(m.Name), &out)
	if err == nil {
		n.processMessage(m.Name, out)
		return true
	}
	return isPeerResponse(err) // an older pgha lacks this endpoint
}

// isPeerResponse reports whether err is a response from a running pgha.
func isPeerResponse(err error) bool {
	var refusal *cluster.Error
	return errors.As(err, &refusal) || errors.Is(err, api.ErrAnswered)
}

// exchangeWithAll contacts peers concurrently and reports whether any responded.
func (n *Monitor) exchangeWithAll(ctx context.Context, peers []cluster.Member) bool {
	var group errgroup.Group
	got := make([]bool, len(peers))
	for i, m := range peers {
		group.Go(func() error {
			got[i] = n.exchangeWith(ctx, m)
			return nil
		})
	}
	_ = group.Wait() // always nil
	return slices.Contains(got, true)
}

// formerMembers returns the members of earlier generations that have not rejoined.
func (n *Monitor) formerMembers() []cluster.Member {
	members := n.World().Members
	return slices.DeleteFunc(slices.Clone(n.Generation().Former), func(f cluster.Member) bool {
		return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == f.Name || m.Addr == f.Addr })
	})
}

// FormerAddrs returns the addresses of former members, which need API access to learn that they were replaced.
func (n *Monitor) FormerAddrs() []netip.Addr {
	var out []netip.Addr
	for _, m := range n.formerMembers() {
		out = append(out, m.Addr)
	}
	return out
}

// CanStartEtcd contacts the other members before this node participates, and returns false if the node is fenced. If no peer
// responds, startup proceeds: an isolated node can do no harm and finds out later.
func (n *Monitor) CanStartEtcd(ctx context.Context) bool {
	for range 2 {
		others := n.OtherMembers()
		if len(others) == 0 || ctx.Err() != nil || n.exchangeWithAll(ctx, others) {
			break
		}
	}
	if n.Fenced() != nil {
		return false
	}
	n.Problem(api.CodeStartMark, n.advanceMark())
	return true
}

// advanceMark writes the first mark of this run, or increments it. It does nothing on a host without the node's address. That
// host may be a clone, and its marks would make the real node appear rolled back.
func (n *Monitor) advanceMark() error {
	if local, err := host.HasAddress(n.Config.Address); err == nil && !local {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.runStarted {
		return n.marks.increment(n.Paths.Marks())
	}
	err := n.marks.beginRun(n.Paths.Marks())
	n.runStarted = err == nil
	return err
}

// RunExchange periodically exchanges generations and marks with peers until ctx is done or this node is fenced.
func (n *Monitor) RunExchange(ctx context.Context) error {
	t := time.NewTicker(node.MarkExchangeInterval.Active())
	defer t.Stop()
	var last, lastFormer time.Time
	var markedPosition uint64 // WAL position at the last mark
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.fencedCh:
			<-ctx.Done()
			return nil
		case <-t.C:
		}
		var peers []cluster.Member
		if position := n.host.Position(); position != markedPosition || n.Pacer.IsDue(node.MarkExchangeInterval, last) {
			last, markedPosition = time.Now(), position
			n.ProblemContext(ctx, api.CodeStartMark, n.advanceMark())
			peers = n.OtherMembers()
		}
		if time.Since(lastFormer) >= formerMemberInterval {
			lastFormer = time.Now()
			peers = append(peers, n.formerMembers()...)
		}
		n.exchangeWithAll(ctx, peers)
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
func (n *Monitor) Reconcile(w node.World) error {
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
	own := n.Generation()
	if own.Number == 0 || g.supersedes(own) || (g.ID == own.ID && !fsx.SameJSON(g.Former, own.Former)) {
		if err := n.SetGeneration(g); err != nil {
			return err
		}
	}
	return n.RecordKnownState(w, w.Record, w.Revision, n.host.Position())
}

// LostMembers returns the members that a quorum recovery dropped.
func (n *Monitor) LostMembers() []cluster.Member { return n.Generation().Former }

// ReadLostMembers is like LostMembers but uses a quorum read, because the local copy may be missing after a start.
func (n *Monitor) ReadLostMembers(ctx context.Context) ([]cluster.Member, error) {
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	g, err := ReadGeneration(ctx, c, n.State.ClusterID)
	return g.Former, err
}
