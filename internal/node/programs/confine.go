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
func (m *Manager) databasePolicy() *confine.Policy {
	if m.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{Profile: confine.Database, IOUring: m.n.Config.PGMajor() >= ioUringMajor}
}

// proxyPolicy returns HAProxy's confinement policy.
func (m *Manager) proxyPolicy() *confine.Policy {
	if m.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{
		Profile: confine.Proxy,
		// Allow entire directories, because their files get replaced.
		Read: []string{m.n.Paths.HAProxyDir(), m.n.Paths.PKI()}, Write: []string{m.n.Paths.HAProxyRun()},
	}
}

// poolerPolicy returns PgBouncer's confinement policy, which uses the same profile as HAProxy.
func (m *Manager) poolerPolicy() *confine.Policy {
	if m.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{Profile: confine.Proxy, Read: []string{m.n.Paths.PoolerDir()}, Write: []string{m.n.Paths.PoolerRun()}}
}

// DatabaseCommand returns a short-lived command that runs with PostgreSQL's user and confinement.
func (m *Manager) DatabaseCommand(ctx context.Context, path string, args ...string) *exec.Cmd {
	u := m.deps.Owners.Postgres
	var cmd *exec.Cmd
	if p := m.databasePolicy(); p != nil {
		p.User = &confine.User{UID: u.UID, GID: u.GID, Groups: u.Groups}
		cmd = p.Command(ctx, path, args...)
	} else {
		cmd = run.Isolated(ctx, &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}, nil, path, args...)
	}
	cmd.Env = append([]string{"PGOPTIONS=" + pgsession.SuperuserOptions(m.n.Config.PGMajor())}, supervisor.PlainEnv...)
	cmd.Dir = "/"
	priority.LeaveSession(cmd)
	return cmd
}

// PostgresConfinement returns the postmaster's confinement, all of which is inherited from Patroni.
func (m *Manager) PostgresConfinement(pid int) *confine.State {
	if pid == 0 {
		return nil
	}
	patroni := m.Patroni.Status().Confinement
	s, err := confine.Observe(pid, nil)
	if err == nil && s.Level != confine.None && patroni != nil && patroni.Level != confine.None {
		s, err = confine.Observe(pid, patroni)
	}
	if err != nil {
		return nil // the process has exited
	}
	return &s
}
