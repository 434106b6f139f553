package programs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// patroniCommand is how Patroni is started: by the launcher, which makes an older one
// safe and each faster.
func (ps *Programs) patroniCommand() (path string, args []string, err error) {
	launcher := filepath.Join(ps.n.Paths.PatroniDir(), "launcher.py")
	if err := patroni.WriteLauncher(ps.n.Paths.PatroniDir()); err != nil {
		return "", nil, err
	}
	path, args, err = patroni.Interpreter(patroni.Program)
	return path, append(args, launcher, ps.n.Paths.PatroniYML()), err
}

func (ps *Programs) patroniSpec(path string, args []string) supervisor.Spec {
	// What an earlier version's launcher has started lacks what this one's mends: as it
	// was started with another environment, it is replaced.
	launcher := fmt.Sprintf("PGHA_LAUNCHER=%x", patroni.LauncherDigest())
	// What it gives PostgreSQL: where that listens, and what the operator has set.
	socket := fmt.Sprintf("PGHA_SOCKET=%s/.s.PGSQL.%d", ps.n.Paths.PostgresSocket(), ps.n.Config.Ports.Postgres)
	more, _ := json.Marshal(ps.n.Config.Postgres.Environment) // texts alone
	// Not PGOPTIONS: Patroni overrides that variable, and PostgreSQL would inherit it.
	session := "PGHA_SESSION=" + pgsession.Options(ps.n.Config.PGMajor())
	return supervisor.Spec{
		Name: "patroni", Path: path, Args: args,
		// The postmaster inherits Patroni's protection from the OOM killer; a backend
		// must be killed in its stead.
		Env: append([]string{launcher, socket, session, "PGHA_ENVIRONMENT=" + string(more), "PGHA_COMPARED=" + ps.n.Paths.EtcdCompared(), "HOME=" + ps.n.Paths.PatroniDir(), "PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"}, supervisor.PlainEnv...), Dir: "/",
		OOMScoreAdj: oomScore(patroniOOM), Confine: ps.confineDatabase(),
		User: ps.host.Owners.Postgres, Marker: ps.n.State.ClusterID + "/patroni",
		RunDir: ps.n.Paths.Run, LogFile: filepath.Join(ps.n.Paths.Log, "patroni.log"), LogMax: logMax, LogKeep: logKeep,
		ParseLine: patroni.ParseLogLine, Continues: patroni.ContinuesLog,
		StopSignal: syscall.SIGTERM, Grace: 90 * time.Second,
		// SIGTERM would stop PostgreSQL; a Patroni of other settings takes over
		// the one that runs.
		ReplaceSignal: syscall.SIGKILL,
		Restart:       supervisor.RestartPolicy{MinBackoff: 200 * time.Millisecond, MaxBackoff: 15 * time.Second, Budget: supervisor.Budget{Failures: 8, HalfLife: 30 * time.Second}},
		Exit:          classifyPatroniExit,
		Before:        ps.beforePatroni,
		// Patroni that is stopped or hangs answers nothing; it is killed and
		// started again while PostgreSQL goes on.
		Health: ps.patroniHealth(), HealthGrace: StartTimeout, HealthEvery: time.Second, HealthTimeout: 3 * time.Second, HealthFailures: 3,
	}
}

// StartTimeout is how long Patroni may take to start. On a host that has no
// time for it, killing it sooner would make it start over and over.
const StartTimeout = time.Minute

// classifyPatroniExit tells the exits that a restart cannot mend.
func classifyPatroniExit(e supervisor.ExitStatus) supervisor.Verdict {
	for _, line := range e.LastLog {
		if strings.Contains(line, "system ID mismatch") {
			return supervisor.VerdictStop("the data directory belongs to another PostgreSQL cluster (system identifiers differ): move it aside and start again, or pgha reset")
		}
	}
	return supervisor.VerdictRestart
}

// patroniHealth is patroniAlive, which while all is quiet is not asked each time.
func (ps *Programs) patroniHealth() func(context.Context) error {
	var answered time.Time // when it last was well
	var by int             // which process
	return func(ctx context.Context) error {
		pid := ps.Patroni.Status().PID
		if pid == by && !ps.n.Pacer.IsDue(node.LivenessInterval, answered) {
			return nil
		}
		by = pid
		asked := time.Now()
		err := ps.patroniAlive(ctx)
		if answered = asked; err != nil {
			answered = time.Time{}
		}
		return err
	}
}

// PatroniVersion is that of the Patroni on disk or, where that cannot be read, of the one
// when the daemon started.
func (ps *Programs) PatroniVersion() string {
	if v, err := patroni.ModuleVersion(); err == nil {
		return v.String()
	}
	return ps.version.String()
}

// StopPatroni ends Patroni alone, and PostgreSQL goes on. It is not started again while
// somebody holds it.
func (ps *Programs) StopPatroni(ctx context.Context) error {
	if ps.Patroni.Status().PID == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	return ps.Patroni.StopBy(ctx, syscall.SIGKILL)
}

// patroniAlive asks the local Patroni whether its main loop turns.
func (ps *Programs) patroniAlive(ctx context.Context) error {
	err := ps.n.PatroniAt(ps.n.World(), ps.n.Config.Address, ps.n.Config.Ports.Patroni).Liveness(ctx)
	if excused(ps.host.Watcher.Latest().Kind) {
		return nil
	}
	return err
}

// ReconcilePatroni renders Patroni's configuration, replaces it when it has
// changed, and starts Patroni once it may start.
func (ps *Programs) ReconcilePatroni(ctx context.Context, w node.World) error {
	if w.Secrets == nil {
		return nil // not readable yet; what runs goes on with what it has
	}
	cfg := ps.PatroniConfig(w)
	text, err := patroni.Render(cfg)
	if err != nil {
		return err
	}
	changed, err := ps.replaceFile(ctx, ps.n.Paths.PatroniYML(), text, ps.host.Owners.Postgres, func(ctx context.Context, path string) error {
		return ps.validatePatroni(ctx, cfg, path+".check")
	})
	if err != nil {
		return err
	}
	if changed {
		if err := ps.reloadPatroni(ctx, w); err != nil {
			return err
		}
	}
	switch ps.Patroni.Status().State {
	case supervisor.Stopped, supervisor.Waiting:
	default:
		ps.n.SetWaitReason("")
		return ps.dynamicConfig(ctx, w, cfg)
	}
	if ps.host.Holds.Ended() {
		return nil
	}
	if wait, why := ps.mustWait(w); wait {
		ps.Patroni.SetWaiting(why)
		ps.n.SetWaitReason(why)
		return nil
	}
	if err := ps.prepareAdopted(ctx, w, cfg); err != nil {
		return err
	}
	return ps.start(ctx, ps.Patroni)
}

// reloadPatroni has a running Patroni read its configuration now, and not when its
// loop turns by itself.
func (ps *Programs) reloadPatroni(ctx context.Context, w node.World) error {
	if err := SignalRunning(ps.Patroni, syscall.SIGHUP); err != nil {
		return fmt.Errorf("reload Patroni: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := ps.n.PatroniAt(w, ps.n.Config.Address, ps.n.Config.Ports.Patroni).Wake(ctx); err != nil {
		ps.n.Log.Debug("cannot wake Patroni; it reads its configuration a little later", "err", err)
	}
	return nil
}

// validatePatroni has Patroni check its configuration. It would connect to
// PostgreSQL's port to see whether that is free, and the gate answers nothing
// there: it is shown another port, on which nobody listens. That costs a third of a
// second of a core, so only what has other keys than the last one is checked.
func (ps *Programs) validatePatroni(ctx context.Context, cfg patroni.Config, path string) error {
	cfg.Ports.Postgres = 1
	text, err := patroni.Render(cfg)
	if err != nil {
		return err
	}
	if was, err := os.ReadFile(ps.n.Paths.PatroniYML()); err == nil && keysOf(was) == keysOf(text) {
		return nil
	}
	if err := fsx.WriteFile(path, text, 0o640, 0, int(ps.host.Owners.Postgres.GID)); err != nil {
		return err
	}
	return errors.Join(patroni.Validate(ctx, patroni.Program, path), os.Remove(path))
}

// keysOf returns the sections of a rendered configuration and their settings, each on its line.
// What stands deeper and may change are PostgreSQL's parameters, of which Patroni checks nothing.
func keysOf(text []byte) string {
	var keys strings.Builder
	for line := range strings.Lines(string(text)) {
		key, _, ok := strings.Cut(line, ":")
		if ok && !strings.HasPrefix(key, "   ") && !strings.HasPrefix(strings.TrimSpace(key), "-") {
			keys.WriteString(key + "\n")
		}
	}
	return keys.String()
}

// mustWait says whether Patroni may not start yet. Only the founder
// initialises; anybody else would run initdb for a second cluster.
func (ps *Programs) mustWait(w node.World) (bool, string) {
	switch {
	case !w.ViewFresh:
		return true, "waiting for etcd: " + ps.host.Voters()
	case !w.View.Initialized && !ps.n.State.IsBootstrapNode:
		return true, "waiting for the first node to initialise PostgreSQL"
	}
	why := ps.host.Holds.Why()
	return why != "", why
}

// excused says whether Patroni may be silent: while PostgreSQL does not answer, its
// loop and what answers its API wait for that, and a new Patroni would do the same.
// One that is stopped itself is for decidePatroni.
func excused(k postgres.Kind) bool { return k == postgres.Hung }
