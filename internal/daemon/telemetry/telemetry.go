// Package telemetry tells operators and peers about this node: its report, its metrics, the samples of the last hour, and events about
// unplanned changes. It only reads the other components.
package telemetry

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/daemon/databases"
	"pgha/internal/daemon/etcd"
	"pgha/internal/daemon/floating"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/daemon/heartbeatproc"
	"pgha/internal/daemon/hostevents"
	"pgha/internal/daemon/hostfirewall"
	"pgha/internal/daemon/server"
	"pgha/internal/host/metrics"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/node/warm"
	"pgha/internal/ops/backup"
	"pgha/internal/pg/postgres"
)

// Parts are the components that telemetry reads.
type Parts struct {
	Log        *slog.Logger // without a "component" attribute
	Started    time.Time    // when the daemon started
	Server     *server.Server
	Etcd       *etcd.Local
	SelfFence  *selffence.Monitor
	Firewall   *hostfirewall.Firewall
	HostEvents *hostevents.Manager
	Backups    *backup.Manager
	Scheduler  *schedule.Scheduler
	Heartbeat  *heartbeatproc.Manager // nil if there is no heartbeat process
	// Reports add each feature's part to the node's report.
	Reports []func(context.Context, *api.Report)

	// These are nil on a witness.
	Keeper    *gatekeeper.Keeper
	Watcher   *postgres.Watcher
	Databases *databases.Manager
	Programs  *programs.Manager
	Warmer    *warm.Warmer
	Floating  *floating.Manager
}

// Telemetry observes one node.
type Telemetry struct {
	n     *node.Node
	parts Parts

	reportCache reportCache // served to the other members
	healthCache healthCache
	history     history
	jobs        jobWatch
	recorder    eventRecorder
	pids        map[string]int // of the children, by name
	metricsOnce sync.Once
	metrics     *metrics.Registry
	metricsErr  error
}

// New returns the telemetry of n. Call [Telemetry.Attach] before its first use.
func New(n *node.Node) *Telemetry { return &Telemetry{n: n, pids: map[string]int{}} }

// Attach names the components, some of which need the Telemetry when they are created.
func (t *Telemetry) Attach(parts Parts) { t.parts = parts }
