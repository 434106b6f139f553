package node

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// How old what a node has on disk about the cluster may get while nothing but positions
// change, and while not even they do.
const knownEvery, knownIdle = 10 * time.Second, time.Minute

// Known is what a node last knew of the whole cluster, while that had a quorum.
type Known struct {
	At       time.Time         `json:"at"`
	Revision int64             `json:"revision"` // of etcd
	Record   *gate.Record      `json:"gate,omitempty"`
	Leader   string            `json:"leader,omitempty"`
	Sync     patroni.SyncState `json:"sync"`
	Async    bool              `json:"async"`
	Optime   uint64            `json:"optime"` // bytes: the primary's position as it told last
	Position uint64            `json:"position"`
}

// memory keeps the newest in memory too.
type memory struct {
	mu    sync.Mutex
	known Known
	saved Known
}

// LoadKnown reads what an earlier daemon has kept.
func (n *Node) LoadKnown() error {
	n.memory.mu.Lock()
	defer n.memory.mu.Unlock()
	err := fsx.ReadJSON(n.Paths.Known(), &n.memory.known)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// LastKnown is what this node knew when it last saw a quorum; a zero At if never.
func (n *Node) LastKnown() Known {
	n.memory.mu.Lock()
	defer n.memory.mu.Unlock()
	return n.memory.known
}

// KeepKnown notes the state of a cluster that has a quorum now. record is the gate's, of
// a revision of etcd; position is how much WAL this node has.
func (n *Node) KeepKnown(w World, record []byte, revision int64, position uint64) error {
	k := Known{At: time.Now().UTC().Truncate(time.Second), Revision: revision, Leader: w.View.Leader, Sync: w.View.Sync, Async: w.Settings.Async, Optime: w.View.Status.Optime, Position: position}
	if len(record) > 0 {
		r, err := gate.ParseRecord(record)
		if err != nil {
			return err
		}
		r.Acked = gate.Watermark{} // it changes with every beat, and a new generation starts without one
		k.Record = &r
	}
	n.memory.mu.Lock()
	defer n.memory.mu.Unlock()
	k.Position = max(k.Position, n.memory.known.Position) // it never goes back, and a PostgreSQL that starts does not say
	n.memory.known = k
	old, every := n.memory.saved, knownEvery
	if k.Optime == old.Optime && k.Position == old.Position {
		every = knownIdle
	}
	if k.At.Sub(old.At) < every && fsx.SameJSON(old.material(), k.material()) {
		return nil
	}
	if err := fsx.RenewJSON(n.Paths.Known(), k, 0o600); err != nil {
		return fmt.Errorf("note the cluster's state: %w", err)
	}
	n.memory.saved = k
	n.Problem(api.CodeStateCache, nil) // what was damaged is whole again
	return nil
}

// material is what must be on disk at once when it changes.
func (k Known) material() Known {
	k.At, k.Revision, k.Optime, k.Position = time.Time{}, 0, 0, 0
	if k.Record != nil {
		r := *k.Record
		r.Seq, r.PromiseMS = 0, 0
		k.Record = &r
	}
	return k
}

// Holding says whether a node has every commit that was acknowledged, as far as
// it can know.
type Holding struct {
	Complete bool   `json:"complete"`
	Text     string `json:"text"`
	Lacks    uint64 `json:"lacks_bytes,omitempty"` // at least so much, when incomplete
}

// HoldingOf judges what the node self has, by the state that it last knew.
// Nobody can know what happened after that without it: a node that was cut off
// first, and then lost the others, takes the state before the cut for the last.
func HoldingOf(self string, k Known) Holding {
	at := k.At.Local().Format(time.DateTime)
	if k.At.IsZero() {
		at = "an unknown time"
	}
	r := k.Record
	switch {
	case r == nil:
		return Holding{Text: "this node does not know who was the primary, so it may lack acknowledged commits"}
	case r.Last == self, r.Owner == self:
		return Holding{Complete: true, Text: fmt.Sprintf("this node was the primary at %s, when it last saw the cluster whole: it has every commit that was acknowledged until then", at)}
	}
	primary := r.Last
	if primary == "" {
		primary = r.Owner
	}
	if !k.Async && k.Sync.Leader == primary && slices.Contains(k.Sync.Standbys, self) && k.Sync.Quorum == 0 {
		return Holding{Complete: true, Text: fmt.Sprintf("this node was the synchronous replica of %s at %s, when it last saw the cluster whole: it has every commit that was acknowledged until then", primary, at)}
	}
	h := Holding{}
	why := "was no synchronous replica"
	if k.Async {
		why = "was an asynchronous replica"
	}
	h.Text = fmt.Sprintf("this node %s of %s at %s, when it last saw the cluster whole: it may lack commits that %s has acknowledged", why, primary, at, primary)
	if k.Position > 0 && k.Optime > k.Position {
		h.Lacks = k.Optime - k.Position
		h.Text += fmt.Sprintf(", at least %s of them, and all that it wrote later", config.FormatBytes(h.Lacks))
	} else {
		h.Text += " since"
	}
	return h
}

// adviceFor says, on a node without a quorum, what it waits for, who may have
// newer data, and what to do. answering are the other members that answer.
func adviceFor(self string, role cluster.NodeRole, members []cluster.Member, answering []string, k Known) []string {
	var missing, data []string
	for _, m := range members {
		if m.Name == self || slices.Contains(answering, m.Name) {
			continue
		}
		missing = append(missing, m.Name)
		if m.Role == cluster.RoleData {
			data = append(data, m.Name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	out := []string{"start " + strings.Join(missing, " or ") + ": nobody can write before a majority of the voters is up"}
	if role != cluster.RoleData {
		if len(data) > 0 {
			out = append(out, fmt.Sprintf("this witness has no data; if the others are lost for good, the cluster is recovered on a data node (pgha recover quorum there): here it is not possible; that needs one of %s", strings.Join(data, ", ")))
		}
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Role == cluster.RoleData && !slices.Contains(data, m.Name) }) {
			out = append(out, "if all data nodes are permanently lost, stop pgha on this witness and restore the backups on a new host "+
				"(pgha help total-loss): pgha init --restore-file FILE")
		}
		return out
	}
	h := HoldingOf(self, k)
	newer := "; what others have acknowledged after that without this node would be on their disks alone"
	out = append(out, h.Text+newer)
	if len(missing) == len(members)-1 {
		out = append(out, fmt.Sprintf("only if %s are lost for good (destroyed, or powered off and never to return as they are): pgha recover quorum", strings.Join(missing, " and ")))
	}
	return out
}

// hasMajority says whether etcd has one: most of its voters answer, and one of them leads,
// if only without this node.
func hasMajority(o observation) bool {
	voters, answering := api.CountVoters(o.members)
	return o.cutOff || o.quorum && answering > voters/2
}

// advice is adviceFor on this node, with the members that answer it.
func (n *Node) advice(members []cluster.Member, reports map[string]api.Report) []string {
	var answering []string
	for name := range reports {
		answering = append(answering, name)
	}
	return adviceFor(n.Config.Name, n.Config.Role, members, answering, n.LastKnown())
}

// TellWaiting says, while etcd waits for a quorum, what it waits for.
func (n *Node) TellWaiting() {
	if text := n.advice(n.World().Members, n.Peers.Lately()); len(text) > 0 {
		n.Problem(api.CodeQuorumWait, errors.New(strings.Join(text, "; ")))
	}
}
