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
	"pgha/internal/pg/postgres"
)

// Deps holds the daemon state and functions that this package depends on.
type Deps struct {
	// Foreground is true if no service manager supervises the daemon.
	Foreground bool
	Holds      *programs.Holds
	// Programs and Watcher are nil on a witness, and Gate returns nil there.
	Programs *programs.Manager
	Watcher  *postgres.Watcher
	Gate     func(context.Context) *api.GateReport
	// LastReconcile returns when the last reconcile pass finished.
	LastReconcile func() time.Time
	// HostProblems names the problems of the host itself. No version causes them, and a newer version may detect more.
	HostProblems func() []string
	// ExtendLeaseForRestart keeps the gate open until the next binary has taken over.
	ExtendLeaseForRestart func() error
	// RequestReexec starts the daemon's shutdown for an exec and returns immediately.
	RequestReexec func(*Reexec)
}

// Manager upgrades this node's binary and coordinates cluster upgrades.
type Manager struct {
	n        *node.Node
	deps     Deps
	image    *Image
	binaryMu sync.Mutex // serializes receiving and starting binaries
	unitMu   sync.Mutex // serializes writes of the systemd unit files
	// installedVersion is "" unless the installed version differs from the running version.
	installedVersion atomic.Value
}

// New returns the upgrade manager of a node that runs im.
func New(n *node.Node, im *Image, deps Deps) *Manager {
	return &Manager{n: n, image: im, deps: deps}
}

func (m *Manager) describeUpgrade(ctx context.Context, _ *node.Node, req api.UpgradeRequest) (api.Plan, error) {
	nodes, err := planUpgrade(upgradeNodes(m.n.Status(ctx), m.reports(ctx), req.Version), req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Run pgha %s", req.Version)}
	for _, entry := range nodes {
		p.Steps = append(p.Steps, fmt.Sprintf("%s: replaces %s. PostgreSQL and HAProxy keep running.", entry.name, entry.version))
	}
	return p, nil
}

func (m *Manager) describeRestart(context.Context, *node.Node, node.None) (api.Plan, error) {
	return api.Plan{Title: fmt.Sprintf("Restart the daemon on %s", m.n.Config.Name),
		Steps: []string{"PostgreSQL and HAProxy keep running."}}, nil
}
