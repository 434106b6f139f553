package daemon

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/daemon/databases"
	"pgha/internal/daemon/etcd"
	"pgha/internal/daemon/floating"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/daemon/heartbeatproc"
	"pgha/internal/daemon/hostevents"
	"pgha/internal/daemon/hostfirewall"
	"pgha/internal/daemon/notify"
	"pgha/internal/daemon/secrets"
	"pgha/internal/daemon/server"
	"pgha/internal/daemon/telemetry"
	"pgha/internal/daemon/updates"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/node/warm"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/major"
	"pgha/internal/ops/member"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/settings"
	"pgha/internal/ops/upgrade"
	"pgha/internal/pg/postgres"
)

// Options configures a Daemon.
type Options struct {
	Paths config.Paths
	Log   *slog.Logger
	// Foreground is true when no service manager supervises the daemon. A signal then always stops the whole node.
	Foreground bool
	// Image is the state inherited across a re-exec ([upgrade.LoadImage]), or nil.
	Image *upgrade.Image
	// Repaired describes the repairs of [install.RestoreIdentity], for an event.
	Repaired []string
	// Bundle, if set, writes this node's part of a support report, without secrets.
	Bundle func(ctx context.Context, w io.Writer) error
	// Doctor, if set, runs diagnostics on request.
	Doctor Doctor
	// Page, if set, builds the handler of the web page.
	Page func(*Daemon) (http.Handler, error)
}

// Daemon runs one node.
type Daemon struct {
	*node.Node
	// Server authenticates callers of the API and the web page.
	Server      *server.Server
	opts        Options
	image       *upgrade.Image
	started     time.Time
	cancelRun   context.CancelCauseFunc
	owners      install.Owners
	fileRepairs []string // what the start has repaired

	features  []ops.Feature       // nil until assemble
	scheduler *schedule.Scheduler // nil until assemble

	// Components of every node.
	selfFence     *selffence.Monitor
	recovery      *recovery.Recovery
	firewall      *hostfirewall.Firewall
	members       *member.Manager
	secrets       *secrets.Manager
	settings      *settings.Manager
	upgrades      *upgrade.Manager
	updates       *updates.Manager
	backups       *backup.Manager
	restores      *restore.Manager
	majorUpgrades *major.Upgrader
	hostEvents    *hostevents.Manager
	notifier      *notify.Manager
	examineCache  examineCache
	etcd          *etcd.Local
	telemetry     *telemetry.Telemetry
	runner        *ops.Runner
	heartbeat     *heartbeatproc.Manager // nil if the binary's path is unknown, as in tests

	// Components of a data node, nil on a witness.
	keeper    *gatekeeper.Keeper
	watcher   *postgres.Watcher
	databases *databases.Manager
	warmer    *warm.Warmer
	floating  *floating.Manager
	programs  *programs.Manager
	holds     programs.Holds // on the managed processes

	mu            sync.Mutex
	readFailures  int       // consecutive passes that could not read the cluster state
	lastReconcile time.Time // end of the last pass
	lastProgress  time.Time // the reconciler's last sign of life, for the watchdog
}
