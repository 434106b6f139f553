package sidecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/engine"
)

// A restored copy has no TCP port. Another data node reaches it through an HTTP upgrade on the API.
const (
	pathSession     = "/v1/beside/session"
	sessionProtocol = "postgresql"
)

func socketIn(dir string) string { return filepath.Join(dir, fmt.Sprintf(".s.PGSQL.%d", engine.Port)) }

func (k *Keeper) serveSession(w http.ResponseWriter, req *http.Request) {
	b := k.sideInfo()
	if b == nil || req.Header.Get("Upgrade") != sessionProtocol {
		api.Reply(w, nil, cluster.Errorf(cluster.CodeBadRequest, "this request needs a temporary instance and pgha psql --beside"))
		return
	}
	server, err := new(net.Dialer).DialContext(req.Context(), "unix", socketIn(b.SocketDir))
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	defer func() { _ = server.Close() }()
	client, _, err := http.NewResponseController(w).Hijack() // also clears the deadlines
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	fmt.Fprintf(client, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", sessionProtocol)
	splice(k.jobs.DaemonContext(), client, server)
}

// splice copies in both directions until one side or the context ends.
func splice(ctx context.Context, a, b io.ReadWriteCloser) {
	closeBoth := func() { _, _ = a.Close(), b.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	forward := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) // psql reports a broken connection
		closeBoth()
	}
	go forward(a, b)
	forward(b, a)
}

// relay is a Unix socket for root that leads to the restored copy on another node. It lasts from its first use until the daemon stops.
type relay struct {
	n         *node.Node
	daemonCtx context.Context

	mu sync.Mutex
	to string // the node; "" before the first use
}

func (r *relay) open(ctx context.Context, b api.Beside) (string, error) {
	if err := r.n.RequireDataNode("has no access to the data"); err != nil {
		return "", err
	}
	if !slices.Contains(r.n.DataNodes(), b.Node) {
		return "", cluster.Errorf(cluster.CodeBadRequest, "%.70q is not a data node", b.Node)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	dir := filepath.Join(r.n.Paths.Run, "relay")
	if r.to == "" {
		if err := cmp.Or(fsx.RemoveAll(dir), fsx.NewDir(dir, 0o700, fsx.KeepOwner, fsx.KeepOwner)); err != nil {
			return "", err
		}
		listener, err := new(net.ListenConfig).Listen(ctx, "unix", socketIn(dir))
		if err != nil {
			return "", err
		}
		context.AfterFunc(r.daemonCtx, func() { _ = listener.Close() })
		go r.accept(listener)
	}
	r.to = b.Node
	return dir, nil
}

func (r *relay) accept(listener net.Listener) {
	for {
		if client, err := listener.Accept(); err == nil {
			go r.serve(client)
		} else if !poll.Sleep(r.daemonCtx, time.Second) {
			return
		}
	}
}

func (r *relay) serve(client net.Conn) {
	defer func() { _ = client.Close() }()
	r.mu.Lock()
	name := r.to
	r.mu.Unlock()
	if err := r.forward(client, name); err != nil {
		backend := pgproto3.NewBackend(client, client)
		_, _ = backend.ReceiveStartupMessage() // psql reads an error only after it has sent this
		backend.Send(&pgproto3.ErrorResponse{
			Severity: "FATAL", Code: "08006",
			Message: fmt.Sprintf("cannot reach the temporary instance (%v): run this command on %s", err, name),
		})
		_ = backend.Flush() // the client may be gone
	}
}

func (r *relay) forward(client net.Conn, name string) error {
	m, err := r.n.Member(name)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(r.daemonCtx, http.MethodPost, "https://"+m.APIAddr()+pathSession, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", sessionProtocol)
	resp, err := r.n.Peers.Client.Do(req)
	if err != nil {
		return r.n.Peers.Describe(m.APIAddr(), err)
	}
	defer func() { _ = resp.Body.Close() }()
	server, upgraded := resp.Body.(io.ReadWriteCloser)
	if !upgraded {
		refusal := &cluster.Error{Message: resp.Status}
		_ = json.NewDecoder(io.LimitReader(resp.Body, 4096)).Decode(refusal) // an older pgha sends only the status
		return refusal
	}
	splice(r.daemonCtx, client, server)
	return nil
}
