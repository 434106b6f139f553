package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/priority"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// pgBackRest reaches another data node's repository and database through the daemons. It runs `pgha backup-channel` in place of
// SSH. That command connects to the local daemon, which connects to the peer's daemon, which starts the remote pgBackRest.

// remoteExitTimeout is how long a remote pgBackRest may run after its client disconnects.
const remoteExitTimeout = 5 * time.Second

// ServeChannel serves the local pgBackRest on a socket owned by the PostgreSQL user, until ctx is done.
func (m *Manager) ServeChannel(ctx context.Context) error {
	path := m.n.Paths.BackupSocket()
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	u := m.deps.User()
	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, int(u.Uid), int(u.Gid))); err != nil {
		return fmt.Errorf("give socket to pgBackRest: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+api.PathBackupChannel, m.forwardToPeer)
	return api.Serve(ctx, l, mux, m.n.Log)
}

// forwardToPeer connects a local pgBackRest to another data node.
func (m *Manager) forwardToPeer(w http.ResponseWriter, r *http.Request) {
	var req pgbackrest.RemoteRequest
	err := api.ReadStrictly(w, r, &req)
	if err == nil {
		err = req.Validate()
	}
	var member cluster.Member
	if err == nil {
		member, err = m.n.Member(req.Host)
	}
	if err == nil && member.Role != cluster.RoleData {
		err = cluster.Errorf(cluster.CodeBadRequest, "%s is a witness", member.Name)
	}
	var peer io.ReadWriteCloser
	if err == nil {
		peer, err = api.Connect(r.Context(), m.n.Peers.Client, "https://"+member.APIAddr()+api.PathBackupChannel, req)
		err = m.n.Peers.Describe(member.APIAddr(), err)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	m.logChannelError(api.Agree(w, peer))
}

// handlePeerRequest starts a remote pgBackRest for another data node. The peer chooses only the kind of process; all paths are
// this node's.
func (m *Manager) handlePeerRequest(w http.ResponseWriter, r *http.Request) {
	var req pgbackrest.RemoteRequest
	err := api.ReadStrictly(w, r, &req)
	var s *remoteProcess
	if err == nil {
		s, err = m.startRemote(r.Context(), req)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	m.logChannelError(api.Agree(w, s))
}

func (m *Manager) logChannelError(err error) {
	if err != nil {
		m.n.Log.Debug("a pgBackRest connection was closed", "err", err)
	}
}

// remoteProcess is a local pgBackRest that serves a pgBackRest on another host.
type remoteProcess struct {
	io.Reader
	io.WriteCloser
	cmd    *exec.Cmd
	cancel context.CancelFunc
}

// startRemote starts a remoteProcess and waits for its first output.
func (m *Manager) startRemote(ctx context.Context, req pgbackrest.RemoteRequest) (*remoteProcess, error) {
	v, _ := m.settings.get()
	if v.isLocalRepoRead(m.n.Config.Name, req) {
		v = storedSettings{Disks: v.Disks}
	} else if former := (storedSettings{Disks: v.RemoteDisks}); former.isLocalRepoRead(m.n.Config.Name, req) {
		v = former
	} else if !v.On {
		return nil, cluster.Errorf(cluster.CodeConflict, "backups are off on %s", m.n.Config.Name)
	}
	c, _, err := m.buildConfig(v)
	if err != nil {
		return nil, err
	}
	argv, err := c.RemoteArgs(req)
	if err != nil {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "%s: %s", m.n.Config.Name, err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cmd := run.Isolated(ctx, m.runner("").User, pgbackrest.Environment(m.n.Config.PGMajor()), argv[0], argv[1:]...)
	priority.LeaveSession(cmd)
	run.StopGently(cmd, remoteExitTimeout)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		cancel()
		return nil, fmt.Errorf("run pgBackRest: %w", err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("run pgBackRest: %w", err)
	}
	s := &remoteProcess{bufio.NewReader(out), in, cmd, cancel}
	if _, err := s.Reader.(*bufio.Reader).Peek(1); err != nil {
		_ = s.Close() // stderr has the reason
		return nil, cluster.Errorf(cluster.CodeUnavailable, "pgBackRest on %s: %s", m.n.Config.Name, strings.TrimSpace(stderr.String()))
	}
	return s, nil
}

// Close stops the process if it is still running.
func (p *remoteProcess) Close() error {
	_ = p.WriteCloser.Close() // it exits on EOF
	timer := time.AfterFunc(remoteExitTimeout, p.cancel)
	defer p.cancel()
	defer timer.Stop()
	return p.cmd.Wait()
}

// connectScript returns the script that pgBackRest runs in place of SSH.
//
// When pgBackRest has finished, it sleeps for 100 ms unless that script has already exited. This would halve the rate of WAL
// archiving, so the script leaves the channel to a background process, which exits when pgBackRest closes the pipes. pgBackRest
// reads the script's exit status only after the channel has failed.
func (m *Manager) connectScript() string {
	quote := func(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }
	return fmt.Sprintf(`#!/bin/sh
# Written by pgha: changes are lost.
set -- %s backup-channel %s "$@"
case "$*" in *" archive-push:remote")
	exec 3<&0
	"$@" <&3 3<&- &
	exit 1
esac
exec "$@"
`, quote(m.deps.Executable), quote(m.n.Paths.BackupSocket()))
}
