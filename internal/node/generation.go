package node

import (
	"encoding/json"
	"net/http"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// generationHeader names the sender's newest generation in each request to a peer. Version 0.3.0 does not send it.
const generationHeader = "Pgha-Generation"

// Generations holds the generation that a node has joined, and the newest that it knows.
type Generations struct {
	Joined, Newest cluster.GenerationRef
	Detached       bool // Joined belongs to a test copy
}

// SetGenerations publishes g to all components.
func (n *Node) SetGenerations(g Generations) { n.generations.Store(&g) }

// Generations returns the value last passed to SetGenerations. It never waits for a disk, so lease and health checks may use it.
func (n *Node) Generations() Generations {
	if g := n.generations.Load(); g != nil {
		return *g
	}
	return Generations{}
}

func (n *Node) addGenerationHeader(r *http.Request) {
	if text, err := json.Marshal(n.Generations().Newest); err == nil {
		r.Header.Set(generationHeader, string(text))
	}
}

// CallerGeneration returns the generation that a request names, or the zero value.
func CallerGeneration(r *http.Request) cluster.GenerationRef {
	var g cluster.GenerationRef
	if json.Unmarshal([]byte(r.Header.Get(generationHeader)), &g) != nil {
		return cluster.GenerationRef{}
	}
	return g
}

// CheckCallerGeneration refuses the request of a member whose generation was replaced. That member may still have a quorum, and
// run an operation such as the removal of this node.
func (n *Node) CheckCallerGeneration(r *http.Request) error {
	own, caller := n.Generations().Newest, CallerGeneration(r)
	if cluster.DecideStanding(own, caller, true).IsBelieved() {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "the request comes from generation %d, which generation %d has replaced: see pgha status",
		caller.Number, own.Number)
}

// withoutReplacedLeadership removes what a member of a replaced generation reports about the write lease and etcd's leader.
func (n *Node) withoutReplacedLeadership(r api.Report) api.Report {
	if !cluster.DecideStanding(n.Generations().Newest, r.Generation, true).IsBelieved() {
		r.Gate = nil
		r.Etcd.HasLeader = false
		r.Etcd.IsLeader = false
	}
	return r
}
