package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
)

// Obstacles are the known reasons why a node's next start or copy would fail. Each text includes its remedy.
type Obstacles struct {
	Daemon string `json:"daemon,omitempty"` // pgha would not start
	Host   string `json:"host,omitempty"`   // PostgreSQL would not start on this host, with any data
	Data   string `json:"data,omitempty"`   // PostgreSQL would not start with this data directory, or with a copy of it
	Copy   string `json:"copy,omitempty"`   // the data directory cannot be copied
	// Patroni would not start. The running one can still restart PostgreSQL.
	Patroni string `json:"patroni,omitempty"`
}

// ObstaclesTask makes a node look for obstacles now. It also updates the node's conditions.
var ObstaclesTask = Task[None, Obstacles]{Name: "find-obstacles", Timeout: 5 * time.Second, RunsOnWitness: true}

// Step is what an operation is about to demand of a node. Its value describes the failure.
type Step string

// The steps that can meet an obstacle.
const (
	StepRestart     Step = "would not start PostgreSQL again"
	StepReboot      Step = "would not start again" // pgha restarts too
	StepSendCopy    Step = "cannot be copied"
	StepReceiveCopy Step = "would not start after a rebuild"
)

// decideReady returns the obstacles to a step.
func decideReady(step Step, o Obstacles) []string {
	relevant := map[Step][]string{
		StepRestart:     {o.Host, o.Data},
		StepReboot:      {o.Daemon, o.Host, o.Data, o.Patroni},
		StepSendCopy:    {o.Data, o.Copy},
		StepReceiveCopy: {o.Host, o.Patroni},
	}
	return slices.Compact(slices.DeleteFunc(relevant[step], func(text string) bool { return text == "" }))
}

// RequireReady refuses a step that is known to fail on one of the nodes. A node that does not answer, or runs an older version, passes.
// Call it before stopping a working server or moving its data, but never on the way to a failover.
func (n *Node) RequireReady(ctx context.Context, step Step, names ...string) error {
	var refusals []string
	for name, result := range n.findObstacles(ctx, names) {
		if found := decideReady(step, result.Value); result.Err == nil && len(found) > 0 {
			refusals = append(refusals, name+" "+string(step)+": "+strings.Join(found, "; "))
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	slices.Sort(refusals)
	return cluster.Errorf(cluster.CodeConflict, "%s", strings.Join(refusals, "; "))
}

// RefreshObstacles updates the conditions of those nodes that answer at once.
func (n *Node) RefreshObstacles(ctx context.Context, names ...string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	n.findObstacles(ctx, names)
}

func (n *Node) findObstacles(ctx context.Context, names []string) map[string]Result[Obstacles] {
	members := slices.DeleteFunc(slices.Clone(n.World().Members), func(m cluster.Member) bool { return !slices.Contains(names, m.Name) })
	return ObstaclesTask.RunOnMembers(ctx, n, members, None{})
}
