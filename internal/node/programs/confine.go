package programs

import (
	"context"
	"os/exec"
	"syscall"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/priority"
	"pgha/internal/model/config"
	"pgha/supervisor"
	"pgha/supervisor/confine"
)

// ioUringMajor is the first PostgreSQL that can use io_uring.
const ioUringMajor = 18

// confineDatabase is what Patroni, and so PostgreSQL, is started without; nil where
// that is turned off.
func (ps *Programs) confineDatabase() *confine.Policy {
	if ps.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{Profile: confine.Database, IOUring: ps.n.Config.PGMajor() >= ioUringMajor}
}

// confineProxy is what HAProxy is started without.
func (ps *Programs) confineProxy() *confine.Policy {
	if ps.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{
		Profile: confine.Proxy,
		// Whole directories, for files in them are replaced.
		Read: []string{ps.n.Paths.HAProxyDir(), ps.n.Paths.PKI()}, Write: []string{ps.n.Paths.HAProxyRun()},
	}
}

// confinePooler is what PgBouncer is started without: it does what HAProxy does.
func (ps *Programs) confinePooler() *confine.Policy {
	if ps.n.Config.Sandbox.Children == config.ChildrenUnconfined {
		return nil
	}
	return &confine.Policy{Profile: confine.Proxy, Read: []string{ps.n.Paths.PoolerDir()}, Write: []string{ps.n.Paths.PoolerRun()}}
}

// DatabaseCommand is a program that runs for a moment as PostgreSQL's user, as
// confined as PostgreSQL.
func (ps *Programs) DatabaseCommand(ctx context.Context, path string, args ...string) *exec.Cmd {
	u := ps.host.Owners.Postgres
	var cmd *exec.Cmd
	if p := ps.confineDatabase(); p != nil {
		p.User = &confine.User{UID: u.UID, GID: u.GID, Groups: u.Groups}
		cmd = p.Command(ctx, path, args...)
	} else {
		cmd = exec.CommandContext(ctx, path, args...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}}
	}
	cmd.Env = append([]string{"PGOPTIONS=" + pgsession.Options(ps.n.Config.PGMajor())}, supervisor.PlainEnv...)
	cmd.Dir = "/"
	priority.LeaveSession(cmd)
	return cmd
}

// PostgresConfinement tells how the postmaster is confined, which has from its
// Patroni what it has at all.
func (ps *Programs) PostgresConfinement(pid int) *confine.State {
	if pid == 0 {
		return nil
	}
	patroni := ps.Patroni.Status().Confinement
	s, err := confine.Observe(pid, nil)
	if err == nil && s.Level != confine.None && patroni != nil && patroni.Level != confine.None {
		s, err = confine.Observe(pid, patroni)
	}
	if err != nil {
		return nil // it has ended
	}
	return &s
}
