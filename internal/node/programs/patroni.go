package programs

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/python"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// patroniCommand returns the command that starts Patroni through the launcher, which makes older versions safe and all versions faster.
func (m *Manager) patroniCommand(argument string) (path string, args []string, err error) {
	launcher := filepath.Join(m.n.Paths.PatroniDir(), "launcher.py")
	if err := patroni.WriteLauncher(m.n.Paths.PatroniDir()); err != nil {
		return "", nil, err
	}
	path, args, err = patroni.Interpreter(patroni.BinaryPath)
	return path, append(args, python.LauncherFlags, launcher, argument), err
}

func (m *Manager) patroniSpec(path string, args []string) supervisor.Spec {
	// A Patroni started by an older launcher lacks the current fixes. The digest changes the environment, so the supervisor
	// replaces that process.
	launcher := fmt.Sprintf("PGHA_LAUNCHER=%x", patroni.LauncherDigest())
	// Passed on to PostgreSQL: its socket path and the operator's environment variables.
	socket := fmt.Sprintf("PGHA_SOCKET=%s/.s.PGSQL.%d", m.n.Paths.PostgresSocket(), m.n.Config.Ports.Postgres)
	extraEnv, _ := json.Marshal(m.n.Config.Postgres.Environment) // cannot fail for strings
	// Not PGOPTIONS: Patroni overrides that variable, and PostgreSQL would inherit it.
	session := "PGHA_SESSION=" + pgsession.Options(m.n.Config.PGMajor())
	superuserSession := "PGHA_SUPERUSER_SESSION=" + pgsession.SuperuserOptions(m.n.Config.PGMajor())
	return supervisor.Spec{
		Name: "patroni", Path: path, Args: args,
		// The postmaster inherits Patroni's protection from the OOM killer; a backend must be killed instead.
		Env: append([]string{launcher, socket, session, superuserSession, "PGHA_ENVIRONMENT=" + string(extraEnv),
			"PGHA_MOUNTS=" + m.n.Paths.DataMounts(), "HOME=" + m.n.Paths.PatroniDir(),
			"LDAPCONF=" + filepath.Join(m.n.Paths.LDAPDir(), patroni.LDAPConf), // always set, so that LDAP needs no restart
			"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"},
			supervisor.PlainEnv...),
		Dir:         "/",
		OOMScoreAdj: oomScore(patroniOOM), Confine: m.databasePolicy(),
		User: m.deps.Owners.Postgres, Marker: m.n.State.ClusterID + "/patroni",
		RunDir: m.n.Paths.Run, LogFile: filepath.Join(m.n.Paths.Log, "patroni.log"), LogMax: logMax, LogKeep: logKeep,
		ParseLine: patroni.ParseLogLine, Continues: patroni.IsLogContinuation,
		StopSignal: syscall.SIGTERM, Grace: 90 * time.Second,
		// SIGTERM would stop PostgreSQL. After SIGKILL, the new Patroni takes over the running server.
		ReplaceSignal: syscall.SIGKILL,
		Restart: supervisor.RestartPolicy{MinBackoff: 200 * time.Millisecond, MaxBackoff: 5 * time.Second,
			Budget: supervisor.Budget{Failures: 8, HalfLife: 30 * time.Second}},
		Exit:   classifyPatroniExit,
		Before: m.beforePatroniStart,
		// A suspended or hung Patroni is killed and restarted while PostgreSQL keeps running.
		Health: m.patroniHealthCheck(), HealthGrace: StartTimeout, HealthEvery: time.Second,
		HealthTimeout: 3 * time.Second, HealthFailures: 3, HealthSpare: m.spareStarvedPatroni,
	}
}

// StartTimeout is how long Patroni may take to start. A shorter limit would cause a restart loop on an overloaded host.
const StartTimeout = time.Minute

// classifyPatroniExit detects exits that a restart cannot fix.
func classifyPatroniExit(e supervisor.ExitStatus) supervisor.Verdict {
	for _, line := range e.LastLog {
		if strings.Contains(line, "system ID mismatch") {
			return supervisor.VerdictStop("the data directory belongs to another PostgreSQL cluster (system identifiers differ): move it aside and start again, or pgha reset")
		}
	}
	return supervisor.VerdictRestart
}

// patroniHealthCheck returns a check that calls probePatroni, less often while the cluster is idle.
func (m *Manager) patroniHealthCheck() func(context.Context) error {
	type success struct {
		pid int
		at  time.Time
	}
	var last atomic.Pointer[success] // a check that has timed out may overlap the next one
	return func(ctx context.Context) error {
		pid := m.Patroni.Status().PID
		if s := last.Load(); s != nil && s.pid == pid && !m.n.Pacer.IsDue(node.LivenessInterval, s.at) {
			return nil
		}
		last.Store(nil)
		start := time.Now()
		if err := m.probePatroni(ctx); err != nil {
			return err
		}
		last.Store(&success{pid: pid, at: start})
		return nil
	}
}

// PatroniVersion returns the installed version or, if that is unreadable, the version found at daemon startup.
func (m *Manager) PatroniVersion() string {
	if v, err := patroni.ModuleVersion(); err == nil {
		return v.String()
	}
	return m.version.String()
}

// StopPatroni stops Patroni and leaves PostgreSQL running. Patroni stays stopped while a hold is in place.
func (m *Manager) StopPatroni(ctx context.Context) error {
	if m.Patroni.Status().PID == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return m.Patroni.StopBy(ctx, syscall.SIGKILL)
}

// probePatroni checks that the local Patroni's main loop is running.
func (m *Manager) probePatroni(ctx context.Context) error {
	err := m.n.PatroniAt(m.n.World(), m.n.Config.Address, m.n.Config.Ports.Patroni).Liveness(ctx)
	if isProbeFailureExpected(m.deps.Watcher.Latest().Kind) || isRestartHarmful(err, m.n.World(), m.n.Config.Name) {
		return nil
	}
	return err
}

// ReconcilePatroni renders Patroni's configuration, replaces it when it has
// changed, and starts Patroni once it may start.
func (m *Manager) ReconcilePatroni(ctx context.Context, w node.World) error {
	m.reportSkippedPatches()
	if w.Secrets == nil {
		return nil // not readable yet; keep the current configuration
	}
	cfg := m.PatroniConfig(w)
	text, err := m.patroniText.Get(cfg, patroni.Render)
	if err != nil {
		return err
	}
	changed, err := m.replaceFile(ctx, m.n.Paths.PatroniYML(), text,
		m.deps.Owners.Postgres, func(ctx context.Context, path string) error {
			return m.validatePatroni(ctx, cfg, path+".check")
		})
	if err != nil {
		return err
	}
	if changed {
		if err := m.reloadPatroni(ctx, w); err != nil {
			return err
		}
	}
	if err := m.sendDueReload(); err != nil {
		return err
	}
	switch m.Patroni.Status().State {
	case supervisor.Stopped, supervisor.Waiting:
	default:
		m.n.SetWaitReason("")
		return m.reconcileDynamicConfig(ctx, w, cfg)
	}
	if m.deps.Holds.StartsBlocked() {
		return nil
	}
	if wait, waitReason := m.mustWait(w); wait {
		m.Patroni.SetWaiting(waitReason)
		m.n.SetWaitReason(waitReason)
		return nil
	}
	if err := m.seedAdoptedConfig(ctx, w, cfg); err != nil {
		return err
	}
	_ = m.makeDatabaseParent() // on a disk that was mounted just now; DataMountsJob retries
	return m.start(ctx, m.Patroni)
}

// reloadPatroni makes a running Patroni reload its configuration without waiting for its next cycle.
func (m *Manager) reloadPatroni(ctx context.Context, w node.World) error {
	if err := m.RequestPatroniReload(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := m.n.PatroniAt(w, m.n.Config.Address, m.n.Config.Ports.Patroni).Wake(ctx); err != nil {
		m.n.Log.Debug("cannot wake Patroni; it reads its configuration a little later", "err", err)
	}
	return nil
}

// validatePatroni runs Patroni's configuration check. The check connects to PostgreSQL's port to see whether it is free, and the
// gate drops such packets, so an unused port is substituted. A check costs a third of a CPU second, so it runs only when the keys
// have changed.
func (m *Manager) validatePatroni(ctx context.Context, cfg patroni.Config, path string) error {
	cfg.Ports.Postgres = 1
	text, err := patroni.Render(cfg)
	if err != nil {
		return err
	}
	if previous, err := os.ReadFile(m.n.Paths.PatroniYML()); err == nil && configKeys(previous) == configKeys(text) {
		return nil
	}
	if err := fsx.WriteFile(path, text, 0o640, 0, int(m.deps.Owners.Postgres.GID)); err != nil {
		return err
	}
	return errors.Join(patroni.Validate(ctx, patroni.BinaryPath, path), os.Remove(path))
}

// configKeys returns the top two levels of keys in a rendered configuration, one per line. The only deeper keys that change are
// PostgreSQL parameters, which Patroni does not validate.
func configKeys(text []byte) string {
	var keys strings.Builder
	for line := range strings.Lines(string(text)) {
		key, _, ok := strings.Cut(line, ":")
		if ok && !strings.HasPrefix(key, "   ") && !strings.HasPrefix(strings.TrimSpace(key), "-") {
			keys.WriteString(key + "\n")
		}
	}
	return keys.String()
}

// mustWait reports whether Patroni may not start yet, and why. Only the bootstrap node initializes; initdb on any other node
// would create a second cluster.
func (m *Manager) mustWait(w node.World) (bool, string) {
	switch {
	case !w.ViewFresh:
		return true, "waiting for etcd: " + m.deps.Voters()
	case !w.View.Initialized && !m.n.State.IsBootstrapNode:
		return true, "waiting for the first node to initialise PostgreSQL"
	}
	if err := m.CheckMounted(); err != nil {
		return true, "waiting for a disk: " + err.Error()
	}
	if info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir); err == nil && info.StartDoesHarm() {
		return true, "the data directory has lost " + info.Lacks + ", and is left as it is"
	}
	waitReason := m.deps.Holds.Reason()
	return waitReason != "", waitReason
}

// isProbeFailureExpected reports whether Patroni may be unresponsive. A hung PostgreSQL blocks Patroni's loop and API, and would
// block a new Patroni too. decidePatroni handles a Patroni that is itself suspended.
func isProbeFailureExpected(k postgres.Kind) bool { return k == postgres.Hung }

// isRestartHarmful reports whether only a certificate's dates failed the probe, on a primary that no replica could replace. A new Patroni
// could not connect to etcd under this clock, and would lose the leader key. With a successor, that is the intended failover.
func isRestartHarmful(probeErr error, w node.World, self string) bool {
	var invalid x509.CertificateInvalidError
	successor, _ := node.PublishedSuccession(w.View, self).Predict()
	return errors.As(probeErr, &invalid) && invalid.Reason == x509.Expired && w.View.Leader == self && successor == ""
}
