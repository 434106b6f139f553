package upgrade

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/pg/postgres"
)

// Host is what only the daemon of this node can say or do.
type Host struct {
	// Foreground is true where no service manager keeps the daemon.
	Foreground bool
	Holds      *programs.Holds
	// Programs and Watcher are nil on a witness, and Gate returns nil there.
	Programs *programs.Manager
	Watcher  func() *postgres.Watcher
	Gate     func(context.Context) *api.GateReport
	// LastRound is when the reconciler last finished a round.
	LastRound func() time.Time
	// HostProblems names those that the host has, whatever runs on it: no version causes them,
	// and a newer one may look for more.
	HostProblems func() []string
	// PromiseRestart has the gate stay open until the next program has taken over.
	PromiseRestart func() error
	// GiveWay ends the daemon for another program, and returns at once.
	GiveWay func(*Reexec)
}

// Upgrades are those of this node's program, and of the cluster's from here.
type Upgrades struct {
	*node.Node
	host     Host
	image    *Image
	changing sync.Mutex // one program comes in, or begins, at a time
	renewing sync.Mutex // the unit's files are written once at a time
	// installed is the version of the installed program while another one runs, or "".
	installed atomic.Value
}

// New makes the part of a node that changes its program. im is the one that runs.
func New(n *node.Node, im *Image, host Host) *Upgrades {
	return &Upgrades{Node: n, image: im, host: host}
}

// Operations are all that can be asked for.
func (n *Upgrades) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Implement(api.OpUpgrade, ops.Lock|ops.DataNode, n.planProgram, n.upgrade),
		ops.Implement(api.OpRestartDaemon, ops.Lock, n.planAnew, n.runAnew),
	}
}

// Endpoints are what the node that upgrades the cluster asks of the others.
func (n *Upgrades) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.DataMembers.Allow("PUT "+pathProgram, n.programHandler),
		node.DataMembers.Allow("POST "+pathProgramCheck, n.programCheckHandler),
		node.DataMembers.Allow("POST "+pathProgramTrial, n.programTrialHandler),
	}
}

func (n *Upgrades) planProgram(ctx context.Context, _ *node.Node, req api.UpgradeRequest) (api.Plan, error) {
	nodes, err := planUpgrade(upgradeNodes(n.Status(ctx), n.reports(ctx), req.Version), req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Run pgha %s", req.Version)}
	for _, m := range nodes {
		p.Steps = append(p.Steps, fmt.Sprintf("%s: in the place of %s. PostgreSQL, Patroni and HAProxy go on.", m.name, m.version))
	}
	return p, nil
}

func (n *Upgrades) planAnew(context.Context, *node.Node, node.None) (api.Plan, error) {
	return api.Plan{Title: fmt.Sprintf("Start pgha again on %s", n.Config.Name), Steps: []string{"PostgreSQL, Patroni and HAProxy go on."}}, nil
}
