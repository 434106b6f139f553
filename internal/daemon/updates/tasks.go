package updates

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/apt"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/systemd"
)

var (
	stateTask   = node.Task[node.None, hostState]{Name: "host-state", RunsOnWitness: true, Timeout: 5 * time.Second}
	installTask = node.Task[node.None, []string]{Name: "install-security-updates", RunsOnWitness: true, Timeout: programs.PackagesTimeout}
	// installOthersTask is like installTask, but keeps the packages of PostgreSQL.
	installOthersTask = node.Task[node.None, []string]{Name: "install-other-updates", Timeout: programs.PackagesTimeout}
	rebootTask        = node.Task[rebootRequest, node.None]{Name: "reboot", RunsOnWitness: true, Timeout: time.Minute}
)

type hostState struct {
	Systemd        bool   `json:"systemd"`
	KnownOrigins   bool   `json:"known_origins"` // pgha knows the system's sources of security updates
	BootID         string `json:"boot_id"`
	RebootRequired bool   `json:"reboot_required"`
	Rebooting      bool   `json:"rebooting"` // the node looks healthy until its shutdown begins
	BackupRunning  bool   `json:"backup_running"`
	Inhibitor      string `json:"inhibitor,omitempty"` // the holder of a lock that blocks a shutdown
}

// rebootRequest names the boot to end, so that a repeated request causes no second reboot.
type rebootRequest struct {
	BootID string `json:"boot_id"`
}

// registerTasks registers this node's handlers.
func (m *Manager) registerTasks() {
	stateTask.Register(m.n, func(ctx context.Context, _ node.None) (hostState, error) { return m.readHostState(ctx) })
	installTask.Register(m.n, func(ctx context.Context, _ node.None) ([]string, error) { return m.installUpdates(ctx, false) })
	installOthersTask.Register(m.n, func(ctx context.Context, _ node.None) ([]string, error) { return m.installUpdates(ctx, true) })
	rebootTask.Register(m.n, m.rebootHost)
}

// requireSystemd refuses changes to a host that the node may share with others, as in pgha demo.
func (m *Manager) requireSystemd() error {
	cgroup, _ := os.ReadFile("/proc/self/cgroup") // a process that another service has started is not in the foreground either
	if m.deps.Foreground || !systemd.Available() || !strings.Contains(string(cgroup), "/"+systemd.UnitName) {
		return cluster.Errorf(cluster.CodeConflict, "pgha does not run as a systemd service: update and reboot this host yourself")
	}
	return nil
}

// readBootID returns a random ID that lasts until a reboot empties /run. In a container, the witness's sandbox shows the kernel's
// own boot ID, which the container's reboot does not change.
func (m *Manager) readBootID() (string, error) {
	m.bootIDMu.Lock()
	defer m.bootIDMu.Unlock()
	path := filepath.Join(m.n.Paths.Run, "boot-id")
	id, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		id = []byte(rand.Text())
		err = fsx.WriteFile(path, id, 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	return string(id), err
}

func (m *Manager) readHostState(ctx context.Context) (hostState, error) {
	id, err := m.readBootID()
	if err != nil {
		return hostState{}, fmt.Errorf("read the boot ID: %w", err)
	}
	requested := m.rebootRequested.Load()
	return hostState{
		Systemd: m.requireSystemd() == nil, KnownOrigins: len(host.LocalSystem().SecurityOrigins) > 0,
		BootID: id, RebootRequired: apt.IsRebootRequired(), Inhibitor: host.ShutdownInhibitor(ctx),
		Rebooting: requested != nil && time.Since(*requested) < waitLimit, BackupRunning: m.deps.Backups.IsRunning(),
	}, nil
}

func (m *Manager) installUpdates(ctx context.Context, keepPostgres bool) ([]string, error) {
	if err := m.requireSystemd(); err != nil {
		return nil, err
	}
	if m.deps.Programs != nil {
		defer m.deps.Programs.ScanRestarts(ctx)
	}
	installed, err := programs.InstallSecurityUpdates(ctx, m.n.Paths, m.deps.Binary, keepPostgres)
	if err == nil {
		return installed, nil
	}
	if apt.IsPrimaryInUse(err) {
		return nil, cluster.Errorf(cluster.CodeConflict, "%s", apt.ErrPrimaryInUse)
	}
	m.n.Log.Error("cannot install the security updates", "err", err)
	line, _, _ := strings.Cut(err.Error(), "\n") // it has apt's cause; further errors and advice follow
	summary := reasons.Of(err).Attach(errors.New(line))
	return nil, cluster.Errorf(cluster.CodeConflict, "%s (details: pgha logs on %s)", summary, m.n.Config.Name)
}

func (m *Manager) rebootHost(ctx context.Context, req rebootRequest) (none node.None, err error) {
	if err := m.requireSystemd(); err != nil {
		return none, err
	}
	if h, err := m.readHostState(ctx); err != nil || h.BootID != req.BootID || h.Rebooting {
		return none, err
	}
	if m.deps.Programs != nil {
		if err := m.deps.Programs.CheckPatroni(ctx); err != nil {
			return none, err
		}
	}
	if err := m.n.RequireReady(ctx, node.StepReboot, m.n.Config.Name); err != nil {
		return none, err
	}
	now := time.Now()
	m.rebootRequested.Store(&now)
	// The delay lets the response reach the primary. From systemd 257 on, an inhibitor lock that was taken meanwhile makes
	// systemctl fail. The retries end long before the run does, so that no later primary reboots.
	return none, systemd.RunOutside(ctx, "pgha-host-reboot.service", "pgha reboots this host",
		filepath.Join(m.n.Paths.Run, "pgha-host-reboot.out"),
		"/usr/bin/systemd-run", "--collect", "--on-active=2", "--timer-property=AccuracySec=100ms",
		"--property=Restart=on-failure", "--property=RestartSec=10", "--property=StartLimitBurst=12", "--property=StartLimitIntervalSec=1h",
		"systemctl", "reboot")
}
