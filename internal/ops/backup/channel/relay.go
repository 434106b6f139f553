package channel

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
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/priority"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// remoteExitTimeout is how long a remote pgBackRest may run after its client disconnects.
const remoteExitTimeout = 5 * time.Second

// Serve serves the local pgBackRest on a socket owned by the PostgreSQL user, until ctx is done.
func (ch *Channel) Serve(ctx context.Context) error {
	path := ch.n.Paths.BackupSocket()
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	u := ch.repos.User()
	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, int(u.Uid), int(u.Gid))); err != nil {
		return fmt.Errorf("give socket to pgBackRest: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+api.PathBackupChannel, ch.forwardToPeer)
	return api.Serve(ctx, l, mux, ch.n.Log)
}

// forwardToPeer connects a local pgBackRest to another data node.
func (ch *Channel) forwardToPeer(w http.ResponseWriter, r *http.Request) {
	var req pgbackrest.RemoteRequest
	err := api.ReadStrictly(w, r, &req)
	if err == nil {
		err = req.Validate()
	}
	var member cluster.Member
	if err == nil {
		member, err = ch.n.Member(req.Host)
	}
	if err == nil && member.Role != cluster.RoleData {
		err = cluster.Errorf(cluster.CodeBadRequest, "%s is a witness", member.Name)
	}
	var peer io.ReadWriteCloser
	if err == nil {
		peer, err = api.Connect(r.Context(), ch.n.Peers.Client, "https://"+member.APIAddr()+api.PathBackupChannel, req)
		err = ch.n.Peers.Describe(member.APIAddr(), err)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ch.logChannelError(api.Agree(w, peer))
}

// HandlePeerRequest starts a remote pgBackRest for another data node. The peer chooses only the kind of process; all paths are
// this node's.
func (ch *Channel) HandlePeerRequest(w http.ResponseWriter, r *http.Request) {
	var req pgbackrest.RemoteRequest
	err := api.ReadStrictly(w, r, &req)
	var s *remoteProcess
	if err == nil {
		s, err = ch.StartRemote(r.Context(), req)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ch.logChannelError(api.Agree(w, s))
}

func (ch *Channel) logChannelError(err error) {
	if err != nil {
		ch.n.Log.Debug("a pgBackRest connection was closed", "err", err)
	}
}

// remoteProcess is a local pgBackRest that serves a pgBackRest on another host.
type remoteProcess struct {
	io.Reader
	io.WriteCloser
	cmd    *exec.Cmd
	cancel context.CancelFunc
}

// StartRemote starts a remoteProcess and waits for its first output.
func (ch *Channel) StartRemote(ctx context.Context, req pgbackrest.RemoteRequest) (*remoteProcess, error) {
	v, _ := ch.settings.Get()
	if isLocalRepoRead(v, ch.n.Config.Name, req) {
		v = settings.Stored{Disks: v.Disks}
	} else if former := (settings.Stored{Disks: v.RemoteDisks}); isLocalRepoRead(former, ch.n.Config.Name, req) {
		v = former
	} else if !v.On {
		return nil, cluster.Errorf(cluster.CodeConflict, "backups are off on %s", ch.n.Config.Name)
	}
	c, _, err := ch.repos.BuildConfig(v)
	if err != nil {
		return nil, err
	}
	argv, err := c.RemoteArgs(req)
	if err != nil {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "%s: %s", ch.n.Config.Name, err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cmd := run.Isolated(ctx, ch.repos.Runner("").User, pgbackrest.Environment(ch.n.Config.PGMajor()), argv[0], argv[1:]...)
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
		return nil, cluster.Errorf(cluster.CodeUnavailable, "pgBackRest on %s: %s", ch.n.Config.Name, strings.TrimSpace(stderr.String()))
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

// isLocalRepoRead reports whether a peer's request only reads the named node's local repository. Reads stay allowed when that
// repository no longer receives WAL.
func isLocalRepoRead(s settings.Stored, name string, req pgbackrest.RemoteRequest) bool {
	return req.Type == pgbackrest.RemoteRepo && req.Repo == s.RepoNumber(name) &&
		slices.Contains([]string{"archive-get", "info", "repo-get", "repo-ls", "restore", "verify"}, req.Verb)
}
