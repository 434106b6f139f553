package channel

import (
	"bufio"
	"cmp"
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
	if err := api.ReadStrictly(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	peer, err := ch.connectToPeer(r.Context(), req)
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ch.logChannelError(api.Agree(w, peer))
}

// connectToPeer asks the daemon of req.Host to start the remote pgBackRest, and returns the connection to that process.
func (ch *Channel) connectToPeer(ctx context.Context, req pgbackrest.RemoteRequest) (io.ReadWriteCloser, error) {
	if err := req.Validate(); err != nil {
		return nil, err
	}
	member, err := ch.n.Member(req.Host)
	if err != nil {
		return nil, err
	}
	if member.Role != cluster.RoleData {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness", member.Name)
	}
	peer, err := api.Connect(ctx, ch.n.Peers.Client, "https://"+member.APIAddr()+api.PathBackupChannel, req)
	return peer, ch.n.Peers.Describe(member.APIAddr(), err)
}

// HandlePeerRequest starts a remote pgBackRest for another data node. The peer chooses only the kind of process; all paths are
// this node's.
func (ch *Channel) HandlePeerRequest(w http.ResponseWriter, r *http.Request) {
	var req pgbackrest.RemoteRequest
	err := api.ReadStrictly(w, r, &req)
	var process io.ReadWriteCloser
	if err == nil {
		process, err = ch.StartRemote(r.Context(), req)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ch.logChannelError(api.Agree(w, process))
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

// settingsFor returns the settings with which to serve a peer's request. This node's local repository stays readable while backups are
// off or go elsewhere, so a read of it gets settings that name only the disks.
func (ch *Channel) settingsFor(req pgbackrest.RemoteRequest) (settings.Stored, error) {
	v, _ := ch.settings.Get()
	for _, disksOnly := range []settings.Stored{{Disks: v.Disks}, {Disks: v.RemoteDisks}} {
		if isLocalRepoRead(disksOnly, ch.n.Config.Name, req) {
			return disksOnly, nil
		}
	}
	if !v.On {
		return v, cluster.Errorf(cluster.CodeConflict, "backups are off on %s", ch.n.Config.Name)
	}
	return v, nil
}

// StartRemote starts the pgBackRest that a peer has requested, and waits for its first output. Closing the result stops the process.
func (ch *Channel) StartRemote(ctx context.Context, req pgbackrest.RemoteRequest) (io.ReadWriteCloser, error) {
	v, err := ch.settingsFor(req)
	if err != nil {
		return nil, err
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
	output := bufio.NewReader(out)
	process := &remoteProcess{Reader: output, WriteCloser: in, cmd: cmd, cancel: cancel}
	if _, err := output.Peek(1); err != nil {
		exit := cmp.Or(process.Close(), err)
		reason := cmp.Or(run.Excerpt(stderr.String()), exit.Error())
		return nil, cluster.Errorf(cluster.CodeUnavailable, "pgBackRest on %s: %s", ch.n.Config.Name, reason)
	}
	return process, nil
}

// Close stops the process if it is still running.
func (p *remoteProcess) Close() error {
	_ = p.WriteCloser.Close() // it exits on EOF
	timer := time.AfterFunc(remoteExitTimeout, p.cancel)
	defer p.cancel()
	defer timer.Stop()
	return p.cmd.Wait()
}

// isLocalRepoRead reports whether a peer's request only reads the named node's local repository.
func isLocalRepoRead(s settings.Stored, name string, req pgbackrest.RemoteRequest) bool {
	isForLocalRepo := req.Type == pgbackrest.RemoteRepo && req.Repo == s.RepoNumber(name)
	onlyReads := slices.Contains([]string{"archive-get", "info", "repo-get", "repo-ls", "restore", "verify"}, req.Verb)
	return isForLocalRepo && onlyReads
}
