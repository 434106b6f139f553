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
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/priority"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// A pgBackRest reaches the disk and the database of another data node over the connections
// that the daemons have: it runs `pgha backup-channel` as it would SSH, which asks this
// node's daemon, which asks the other's, which starts the other pgBackRest.

// served is for how long a pgBackRest that nobody listens to any more may go on.
const servedEnd = 5 * time.Second

// Endpoints are what another data node may ask for, and root.
func (b *Backups) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.DataMembers.May("POST "+api.PathBackupChannel, b.serveOther),
		node.Operator.May("POST "+api.PathBackupKey, func(w http.ResponseWriter, r *http.Request) {
			k, err := b.showKey(r.Context())
			api.Reply(w, k, err)
		}),
	}
}

// ServeChannel answers PostgreSQL's user on this host, who runs pgBackRest, until ctx ends.
func (b *Backups) ServeChannel(ctx context.Context) error {
	path := b.n.Paths.BackupSocket()
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	u := b.host.User()
	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, int(u.Uid), int(u.Gid))); err != nil {
		return fmt.Errorf("give socket to pgBackRest: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+api.PathBackupChannel, b.connectOther)
	return api.Serve(ctx, l, mux, b.n.Log)
}

// connectOther connects a pgBackRest of this host with another data node.
func (b *Backups) connectOther(w http.ResponseWriter, r *http.Request) {
	var wish pgbackrest.Wish
	err := api.ReadStrictly(w, r, &wish)
	if err == nil {
		err = wish.Validate()
	}
	var m cluster.Member
	if err == nil {
		m, err = b.n.Member(wish.Host)
	}
	if err == nil && m.Role != cluster.RoleData {
		err = cluster.Refusal(cluster.CodeBadRequest, "%s is a witness", m.Name)
	}
	var other io.ReadWriteCloser
	if err == nil {
		other, err = api.Connect(r.Context(), b.n.Peers.Client, "https://"+m.APIAddr()+api.PathBackupChannel, wish)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	b.ended(api.Agree(w, other))
}

// serveOther starts the pgBackRest that another data node wishes for. It is told by its
// kind alone, and has this node's own paths.
func (b *Backups) serveOther(w http.ResponseWriter, r *http.Request) {
	var wish pgbackrest.Wish
	err := api.ReadStrictly(w, r, &wish)
	var s *serving
	if err == nil {
		s, err = b.serve(r.Context(), wish)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	b.ended(api.Agree(w, s))
}

func (b *Backups) ended(err error) {
	if err != nil {
		b.n.Log.Debug("a connection of pgBackRest has ended", "err", err)
	}
}

// serving is a pgBackRest that does what one on another host wishes.
type serving struct {
	io.Reader
	io.WriteCloser
	cmd *exec.Cmd
	end context.CancelFunc
}

// serve starts one, and returns when it has said its first word.
func (b *Backups) serve(ctx context.Context, wish pgbackrest.Wish) (*serving, error) {
	v, _ := b.stored.get()
	if v.readsOwnDisk(b.n.Config.Name, wish) {
		v = stored{Disks: v.Disks}
	} else if !v.On {
		return nil, cluster.Refusal(cluster.CodeConflict, "backups are off on %s", b.n.Config.Name)
	}
	c, _, err := b.config(v)
	if err != nil {
		return nil, err
	}
	line, err := c.Serve(wish)
	if err != nil {
		return nil, cluster.Refusal(cluster.CodeBadRequest, "%s: %s", b.n.Config.Name, err)
	}
	ctx, end := context.WithCancel(context.WithoutCancel(ctx))
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env, cmd.Dir = pgbackrest.Environment(b.n.Config.PGMajor()), "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: b.runner("").User}
	priority.LeaveSession(cmd)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = servedEnd
	var said strings.Builder
	cmd.Stderr = &said
	in, err := cmd.StdinPipe()
	if err != nil {
		end()
		return nil, fmt.Errorf("run pgBackRest: %w", err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		end()
		return nil, fmt.Errorf("run pgBackRest: %w", err)
	}
	s := &serving{bufio.NewReader(out), in, cmd, end}
	if _, err := s.Reader.(*bufio.Reader).Peek(1); err != nil {
		_ = s.Close() // why it has ended is what it has said
		return nil, cluster.Refusal(cluster.CodeUnavailable, "pgBackRest on %s: %s", b.n.Config.Name, strings.TrimSpace(said.String()))
	}
	return s, nil
}

// Close ends it, if it has not ended by itself.
func (s *serving) Close() error {
	_ = s.WriteCloser.Close() // it ends with its input
	late := time.AfterFunc(servedEnd, s.end)
	defer s.end()
	defer late.Stop()
	return s.cmd.Wait()
}
