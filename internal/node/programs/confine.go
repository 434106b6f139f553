package programs

import (
	"context"
	"os/exec"
	"syscall"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/priority"
	"pgha/internal/base/run"
	"pgha/internal/model/config"
	"pgha/supervisor"
	"pgha/supervisor/confine"
)

// ioUringMajor is the first PostgreSQL that can use io_uring.
const ioUringMajor = 18

// databasePolicy returns the confinement policy of Patroni and thus PostgreSQL, or nil if confinement is off.
func (ps *Manager) databasePolicy() *confine.Policy {
	if ps.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{Profile: confine.Database, IOUring: ps.n.Config.PGMajor() >= ioUringMajor}
}

// proxyPolicy returns HAProxy's confinement policy.
func (ps *Manager) proxyPolicy() *confine.Policy {
	if ps.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{
		Profile: confine.Proxy,
		// Allow entire directories, because their files get replaced.
		Read: []string{ps.n.Paths.HAProxyDir(), ps.n.Paths.PKI()}, Write: []string{ps.n.Paths.HAProxyRun()},
	}
}

// poolerPolicy returns PgBouncer's confinement policy, which uses the same profile as HAProxy.
func (ps *Manager) poolerPolicy() *confine.Policy {
	if ps.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{Profile: confine.Proxy, Read: []string{ps.n.Paths.PoolerDir()}, Write: []string{ps.n.Paths.PoolerRun()}}
}

// DatabaseCommand returns a short-lived command that runs with PostgreSQL's user and confinement.
func (ps *Manager) DatabaseCommand(ctx context.Context, path string, args ...string) *exec.Cmd {
	u := ps.host.Owners.Postgres
	var cmd *exec.Cmd
	if p := ps.databasePolicy(); p != nil {
		p.User = &confine.User{UID: u.UID, GID: u.GID, Groups: u.Groups}
		cmd = p.Command(ctx, path, args...)
	} else {
		cmd = run.Isolated(ctx, &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}, nil, path, args...)
	}
	cmd.Env = append([]string{"PGOPTIONS=" + pgsession.Options(ps.n.Config.PGMajor())}, supervisor.PlainEnv...)
	cmd.Dir = "/"
	priority.LeaveSession(cmd)
	return cmd
}

// PostgresConfinement returns the postmaster's confinement, all of which is inherited from Patroni.
func (ps *Manager) PostgresConfinement(pid int) *confine.State {
	if pid == 0 {
		return nil
	}
	patroni := ps.Patroni.Status().Confinement
	s, err := confine.Observe(pid, nil)
	if err == nil && s.Level != confine.None && patroni != nil && patroni.Level != confine.None {
		s, err = confine.Observe(pid, patroni)
	}
	if err != nil {
		return nil // the process has exited
	}
	return &s
}
