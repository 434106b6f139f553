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

// A cluster has a generation, which counts how often it was begun anew from one
// of its nodes after the others were lost, or from a snapshot. Nodes of an older
// generation can still have a quorum among themselves. They must not serve
// anybody once they hear that they were replaced (docs/design.md).

const (
	// formerEvery is the pause between two meetings with a node that was lost: it may never
	// come back.
	formerEvery = 9 * time.Second

	// KeyGeneration is where the generation stands, below the prefix of pgha's own keys.
	KeyGeneration = "generation"
	pathMeet      = "/v1/meet"
)

// Generation is what a cluster has been since it was last begun anew.
type Generation struct {
	Number uint64    `json:"number"`       // 1 since init; 0 = not known
	ID     string    `json:"id,omitempty"` // random: two nodes may begin anew without knowing of each other
	At     time.Time `json:"at,omitzero"`
	By     string    `json:"by,omitempty"` // the node that it was begun on
	// Former are the members of the generations before, as they were. They are told.
	Former []cluster.Member `json:"former,omitempty"`
}

// replaces says whether g stands in the place of old. Of two that were begun
// without knowing of each other the later one does; any order would do, as long
// as all nodes see the same.
func (g Generation) replaces(old Generation) bool {
	switch {
	case old.Number == 0 || g.Number == 0:
		return false // who does not know yet to which one it belongs cannot tell
	case g.Number != old.Number:
		return g.Number > old.Number
	case g.ID == old.ID:
		return false
	case !g.At.Equal(old.At):
		return g.At.After(old.At)
	}
	return g.ID > old.ID
}

// Reasons for which a node may not serve.
const (
	Replaced = "replaced" // another generation stands in the place of this node's
	Older    = "older"    // this disk is older than what others have seen of it
)

// Barred says why a node must do nothing any more. It outlives a restart.
type Barred struct {
	Kind string    `json:"kind"`
	At   time.Time `json:"at"`
	Text string    `json:"text"`
	ToDo []string  `json:"to_do"`
}

// generationFile is what a node keeps of this on disk.
type generationFile struct {
	// Own is with Former: a recovery begins where no quorum can be asked for it.
	Own    Generation `json:"own"`
	Barred *Barred    `json:"barred,omitempty"`
}

// Generation is the one that this node belongs to.
func (n *Standing) Generation() Generation {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.own
}

// SetGeneration makes g this node's own, durably. A node that begins a new one is
// barred no more from its next start on.
func (n *Standing) SetGeneration(g Generation) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	bar := n.barred
	if g.By == n.Config.Name && g.Number > n.own.Number {
		bar = nil
	}
	if err := fsx.WriteJSON(n.Paths.Generation(), generationFile{Own: g, Barred: bar}, 0o600); err != nil {
		return fmt.Errorf("note generation: %w", err)
	}
	n.own = g
	return nil
}

// barNode takes this node out of service for good: its gate shuts at once, then
// etcd, PostgreSQL and HAProxy are stopped.
func (n *Standing) barNode(b Barred) {
	n.mu.Lock()
	if n.barred != nil {
		n.mu.Unlock()
		return
	}
	b.At = time.Now().UTC()
	n.barred = &b
	// The gate first; whether it can be noted comes after.
	n.host.Ban(b.Text)
	close(n.bar)
	err := fsx.WriteJSON(n.Paths.Generation(), generationFile{Own: n.own, Barred: &b}, 0o600)
	n.mu.Unlock()
	if b.Kind == Replaced { // it is no member any more, and can be reset as any other that is none
		err = errors.Join(err, n.UpdateState(func(s *config.State) { s.Removed = &config.Removal{At: b.At.Truncate(time.Second), Why: b.Text} }))
	}
	n.Log.Error("this node is out of service", "kind", b.Kind, "why", b.Text)
	n.Problem(api.CodeFencedFile, err)
	go func() { _ = n.EndService(context.Background()) }() // its troubles are problems
}

// EndService stops what serves, and keeps it stopped. The reconciler starts
// nothing on a barred node.
func (n *Standing) EndService(ctx context.Context) error {
	b := n.Barred()
	if b == nil {
		return nil
	}
	n.host.Holds.BlockStarts()
	n.SetEtcdState("out of service")
	n.SetWaitReason("out of service: " + b.Text)
	n.Problem(api.CodeFenced, errors.New(b.Text))
	n.host.Ban(b.Text)
	n.stopProcesses(ctx, api.CodeFencedStop)
	return nil
}

// barredStatus is the status of a node that is out of service.
func (n *Standing) barredStatus(b Barred) api.Status {
	if b.Kind == Older {
		return n.outOfServiceStatus(api.CodeDiskRolledBack, b.Text, b.ToDo...)
	}
	return n.outOfServiceStatus(api.CodeGenerationReplaced, b.Text, b.ToDo...)
}

// outOfServiceStatus returns a status that has one condition and no view of the cluster.
func (n *Standing) outOfServiceStatus(code api.Code, message string, remedies ...string) api.Status {
	return api.Status{
		Cluster: n.State.ClusterName, ClusterID: n.State.ClusterID, SeenBy: n.Config.Name, At: time.Now(), Health: api.Unknown,
		Members: []api.MemberStatus{}, Verdict: message, ToDo: remedies, Problems: []string{message},
		Conditions: api.Conditions{code.New(message, strings.Join(remedies, "; ")).On(n.Config.Name)},
	}
}

// replacedBy is what a node says that belongs to a generation of the past.
func replacedBy(clusterName string, own, by Generation) Barred {
	return Barred{
		Kind: Replaced,
		Text: fmt.Sprintf("this node belongs to generation %d of cluster %s, which %s has replaced by generation %d at %s",
			own.Number, clusterName, by.By, by.Number, by.At.UTC().Format("2006-01-02 15:04:05Z")),
		ToDo: []string{"pgha reset here (its data is moved aside, not deleted), then join again with a token of " + by.By + " (pgha token create)"},
	}
}

// olderThan is what a node says whose disk was put back.
func olderThan(name, witness string, seen, has mark) Barred {
	return Barred{
		Kind: Older,
		Text: fmt.Sprintf("this node's disk is older than what %s has seen of it (start %d beat %d there, start %d beat %d here): it was put back from a snapshot or a copy, and must not vote or serve as what it was then",
			witness, seen.Start, seen.Beat, has.Start, has.Beat),
		ToDo: []string{
			fmt.Sprintf("if the others have a majority: pgha reset --force here, pgha member replace %s on another node, then pgha join here with the token that it prints; the data is copied again", name),
			"if no other node can go on: pgha recover quorum on the data node that was never put back, or least far",
		},
	}
}

// meeting is what two nodes tell each other.
type meeting struct {
	Generation Generation `json:"generation"`
	Mark       mark       `json:"mark"`          // of the one who speaks
	Seen       mark       `json:"seen"`          // the newest that it has had from the one spoken to
	Ack        string     `json:"ack,omitempty"` // the run that the one spoken to had seen of the one who speaks, and that this one knows
}

func (n *Standing) tell(name string) meeting {
	n.mu.Lock()
	defer n.mu.Unlock()
	g := n.own
	g.Former = nil
	return meeting{Generation: g, Mark: n.marks.now(), Seen: n.marks.seenOf(name), Ack: n.acks[name]}
}

// met takes what another node says, which has proved to be the node name of this
// cluster.
func (n *Standing) met(name string, m meeting) {
	n.mu.Lock()
	own, has := n.own, n.marks.now()
	lacks := n.marks.lacks(m.Seen)
	if !lacks {
		n.acks[name] = m.Seen.Run
	}
	n.marks.saw(name, m.Mark, m.Ack)
	n.mu.Unlock()
	switch {
	case m.Generation.replaces(own):
		n.barNode(replacedBy(n.State.ClusterName, own, m.Generation))
	case own.replaces(m.Generation):
		// It hears of it with the answer, or has spoken of the past.
	case lacks:
		n.barNode(olderThan(n.Config.Name, name, m.Seen, has))
	}
}

// Heard takes what is proved of a generation of this cluster elsewhere than by a meeting. Who
// was replaced ends its service. past says that g itself was.
func (n *Standing) Heard(g Generation) (past bool) {
	own := n.Generation()
	if g.replaces(own) {
		n.barNode(replacedBy(n.State.ClusterName, own, g))
	}
	return own.replaces(g)
}

// meetHandler serves a node that introduces itself. It may be on the roster no
// more: who was replaced has to hear of it.
func (n *Standing) meetHandler(w http.ResponseWriter, r *http.Request) {
	var in meeting
	id, err := n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &in)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	out := n.tell(id.Node) // before what it says of itself is noted
	if !node.HasMember(n.World().Members, id.Node) || n.CheckNotReplaced(r, id.Node) != nil {
		// It is told what it is not any more. What it says must not stop this node,
		// and what this node knows of its successor is not for it.
		api.Reply(w, meeting{Generation: out.Generation}, nil)
		return
	}
	n.met(id.Node, in)
	api.Reply(w, out, nil)
}

// meet introduces this node to another one, and says whether that one answered.
func (n *Standing) meet(ctx context.Context, m cluster.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, node.PeerTimeout)
	defer cancel()
	var out meeting
	err := n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathMeet, n.tell(m.Name), &out)
	if err == nil {
		n.met(m.Name, out)
		return true
	}
	return answered(err) // an older pgha knows nothing of this
}

// answered says whether an error came from a pgha that is there.
func answered(err error) bool {
	var refusal *cluster.Error
	return errors.As(err, &refusal) || errors.Is(err, api.ErrAnswered)
}

// meetAll meets the nodes at the same time and says whether any of them answered.
func (n *Standing) meetAll(ctx context.Context, whom []cluster.Member) bool {
	var all errgroup.Group
	got := make([]bool, len(whom))
	for i, m := range whom {
		all.Go(func() error {
			got[i] = n.meet(ctx, m)
			return nil
		})
	}
	_ = all.Wait() // nothing fails
	return slices.Contains(got, true)
}

// former are the members of past generations that have not joined again.
func (n *Standing) former() []cluster.Member {
	roster := n.World().Members
	return slices.DeleteFunc(slices.Clone(n.Generation().Former), func(f cluster.Member) bool {
		return slices.ContainsFunc(roster, func(m cluster.Member) bool { return m.Name == f.Name || m.Addr == f.Addr })
	})
}

// FormerAddrs may reach the API, to hear what they are not any more.
func (n *Standing) FormerAddrs() []netip.Addr {
	var out []netip.Addr
	for _, m := range n.former() {
		out = append(out, m.Addr)
	}
	return out
}

// MayStartEtcd meets the other members before this node takes part in anything,
// and returns false when it must not. Who is alone cannot do harm: without an
// answer of anybody it goes on after a moment, and hears later.
func (n *Standing) MayStartEtcd(ctx context.Context) bool {
	for range 2 {
		others := n.OtherMembers()
		if len(others) == 0 || ctx.Err() != nil || n.meetAll(ctx, others) {
			break
		}
	}
	if n.Barred() != nil {
		return false
	}
	n.Problem(api.CodeStartMark, n.mark())
	return true
}

// mark notes that this node has started, and later that it goes on. A host without the
// node's address does not speak for it: it may be a copy, and what others had seen of that
// would be missing on the node itself.
func (n *Standing) mark() error {
	if has, err := host.HasAddress(n.Config.Address); err == nil && !has {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.begun {
		return n.marks.beat(n.Paths.Marks())
	}
	err := n.marks.begin(n.Paths.Marks())
	n.begun = err == nil
	return err
}

// Meet keeps the nodes acquainted until ctx ends or this node is barred.
func (n *Standing) Meet(ctx context.Context) error {
	t := time.NewTicker(node.MarkExchangeInterval.Active())
	defer t.Stop()
	var last, lastFormer time.Time
	var marked uint64 // how much WAL there was at the last mark
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.bar:
			<-ctx.Done()
			return nil
		case <-t.C:
		}
		var whom []cluster.Member
		if position := n.host.Position(); position != marked || n.Pacer.IsDue(node.MarkExchangeInterval, last) {
			last, marked = time.Now(), position
			n.ProblemContext(ctx, api.CodeStartMark, n.mark())
			whom = n.OtherMembers()
		}
		if time.Since(lastFormer) >= formerEvery {
			lastFormer = time.Now()
			whom = append(whom, n.former()...)
		}
		n.meetAll(ctx, whom)
	}
}

// GenerationIn is the generation that a cluster's keys say they are of; the zero value for
// none.
func GenerationIn(keys map[string][]byte, clusterID string) (g Generation, err error) {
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

// ReadGeneration is the generation that etcd says the cluster is of; the zero value for none.
func ReadGeneration(ctx context.Context, c *clientv3.Client, clusterID string) (Generation, error) {
	r, err := c.Get(ctx, cluster.Root+clusterID+"/"+KeyGeneration)
	if err != nil {
		return Generation{}, fmt.Errorf("read generation: %w", err)
	}
	return GenerationIn(byKey(r.Kvs), clusterID)
}

func byKey(kvs []*mvccpb.KeyValue) map[string][]byte {
	keys := map[string][]byte{}
	for _, kv := range kvs {
		keys[string(kv.Key)] = kv.Value
	}
	return keys
}

// Follow takes over the generation that this node's etcd says it belongs to, and
// keeps in mind what the cluster looked like. Both were read with a quorum: what a
// member that lags behind has of it may be of the past.
func (n *Standing) Follow(w node.World) error {
	if !w.ViewFresh {
		return nil // without a quorum there is nothing to follow
	}
	g, err := decodeGeneration(w.Generation)
	if err != nil {
		return err
	}
	if g.Number == 0 { // it was never begun anew
		g.Number = 1
	}
	own := n.Generation()
	if own.Number == 0 || g.replaces(own) || (g.ID == own.ID && !fsx.SameJSON(g.Former, own.Former)) {
		if err := n.SetGeneration(g); err != nil {
			return err
		}
	}
	return n.RecordKnownState(w, w.Record, w.Revision, n.host.Position())
}

// LeftBehind are the members that a recovery of the quorum left behind.
func (n *Standing) LeftBehind() []cluster.Member { return n.Generation().Former }

// ReadLeftBehind reads them with a quorum: after a start this node does not have them from
// its disk.
func (n *Standing) ReadLeftBehind(ctx context.Context) ([]cluster.Member, error) {
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	g, err := ReadGeneration(ctx, c, n.State.ClusterID)
	return g.Former, err
}
