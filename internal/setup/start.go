package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/host/ufw"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/systemd"
)

// reportFunc receives the result once the node is running.
type reportFunc func(context.Context, Result) error

func (s *Setup) report(_ context.Context, r Result) error { return s.Ready(r) }

// startNode starts the daemon, calls wait, and reports the result. In the foreground, it returns only when the daemon stops.
func (s *Setup) startNode(ctx context.Context, wait func(context.Context) (api.Status, error), report reportFunc) error {
	ready := func(ctx context.Context) error {
		status, err := wait(ctx)
		if err != nil {
			return err
		}
		return report(ctx, s.newResult(status, true))
	}
	if s.Foreground != nil {
		return s.runForeground(ctx, ready)
	}
	bin, err := s.installBinary()
	if err != nil {
		return err
	}
	s.Progress("installing and starting pgha.service")
	// systemd repeats a failed start. The wait tells a single exit from a lasting cause, and names it.
	if err := s.sys.startUnit(ctx, s.Paths, bin); err != nil && !errors.Is(err, systemd.ErrJobFailed) {
		return err
	}
	s.Unlock(nil) // the next command finds a complete node
	return ready(ctx)
}

func (s *Setup) newResult(status api.Status, changed bool) Result {
	return Result{
		Cluster: status.Cluster, ClusterID: status.ClusterID, Node: status.SeenBy, CA: config.CAPath(s.Paths),
		ReadWrite: status.ReadWrite, Changed: changed, Status: status,
	}
}

// startUnit installs pgha's systemd units and starts the daemon.
func startUnit(ctx context.Context, paths config.Paths, bin string) error {
	cfg, err := config.Load(paths.Config())
	if err != nil {
		return cmp.Or(install.CheckStart(paths), err) // it has the remedy
	}
	if err := programs.WriteUnits(ctx, paths, bin); err != nil {
		return err
	}
	// A node that has run before has a saved policy. Its ufw may be maintained by hand, and no plan has announced a change.
	if _, err := os.Stat(paths.FirewallBoot()); err != nil && cfg.Firewall.Mode != config.FirewallOff {
		if err := ufw.Host.AddRule(ctx); err != nil {
			return err
		}
	}
	return systemd.Start(ctx)
}

// runForeground runs the daemon in this process, and calls ready concurrently.
func (s *Setup) runForeground(ctx context.Context, ready func(context.Context) error) error {
	running, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	exited := make(chan error, 1)
	go func() {
		err := s.Foreground(running)
		exited <- err
		cancel(err)
	}()
	if err := ready(running); err != nil && ctx.Err() == nil {
		if running.Err() != nil {
			return context.Cause(running) // the daemon has failed
		}
		s.Unlock(err)
		s.Warn(err) // the node may become ready later, so it keeps running, as a unit would
	}
	return <-exited
}

// repeatIfNode makes init and join idempotent. If this host is a complete node that matches, it ensures that the node runs, and
// returns true. An empty name matches every node.
func (s *Setup) repeatIfNode(ctx context.Context, name string, matches func(config.State) bool) (done bool, err error) {
	state, err := config.LoadState(s.Paths)
	if err != nil || state.Phase != config.PhaseReady || state.Removed != nil || !matches(state) || name != "" && name != state.Node {
		return false, nil // install.CheckFresh reports a damaged or conflicting state
	}
	if s.DryRun {
		return true, DryRunError{unchangedPlan(state)}
	}
	return true, s.ensureRunning(ctx, state.Role, func(_ context.Context, r Result) error {
		r.Repeated = true
		return s.Ready(r)
	})
}

func unchangedPlan(state config.State) api.Plan {
	return api.Plan{Title: fmt.Sprintf("Nothing to do: this host is node %s of cluster %q already", state.Node, state.ClusterName)}
}

// ensureRunning starts an existing node if necessary, waits until it is active in the cluster, and reports the result.
func (s *Setup) ensureRunning(ctx context.Context, role cluster.NodeRole, report reportFunc) error {
	wait := func(ctx context.Context) (api.Status, error) {
		return s.waitStatus(ctx, 10*time.Minute, func(status api.Status) (bool, string) { return isActive(status, role) })
	}
	running, err := s.isRunning(ctx)
	if err != nil {
		return err
	}
	if !running {
		return s.startNode(ctx, wait, report)
	}
	status, err := wait(ctx)
	if err != nil {
		return err
	}
	return report(ctx, s.newResult(status, false))
}

// isRunning reports whether the daemon is running. A unit must also be completely installed and enabled.
func (s *Setup) isRunning(ctx context.Context) (bool, error) {
	if s.Foreground != nil {
		_, err := api.NewLocal(s.Paths).Status(ctx)
		return err == nil, nil
	}
	u, err := s.sys.unitState(ctx)
	installed := u.LoadState == "loaded" && u.UnitFileState == "enabled" && u.Lost == "" && len(u.Damage) == 0
	return installed && u.ActiveState != "inactive" && u.ActiveState != "failed", err
}
