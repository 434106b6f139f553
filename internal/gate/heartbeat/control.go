package heartbeat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/gate"
)

// command is a message from the daemon to the heartbeat process. One field is set.
type command struct {
	Membership *Membership           `json:"setup,omitempty"`
	Config     *gate.HeartbeatConfig `json:"orders,omitempty"`
}

// Serve runs an Agent, controlled by the daemon over a Unix socket, until ctx is done.
func Serve(ctx context.Context, log *slog.Logger, socket string, kernel func(port uint16) (Kernel, error)) error {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", socket)
	if err != nil {
		return fmt.Errorf("listen for the daemon: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	if err := os.Chmod(socket, 0o600); err != nil {
		return errors.Join(err, l.Close())
	}
	s := &server{log: log, wake: make(chan struct{}, 1)}
	s.agent = New(Config{Log: log, Clock: gate.SystemClock{}, OpenKernel: kernel, OnReport: s.queueReport})
	go s.write(ctx)
	go s.accept(ctx, l)
	s.agent.Run(ctx)
	return nil
}

// server serves the most recently connected daemon.
type server struct {
	log   *slog.Logger
	agent *Agent
	wake  chan struct{}

	mu     sync.Mutex
	conn   net.Conn
	report *Report // not yet written
}

func (s *server) accept(ctx context.Context, l net.Listener) {
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.log.Error("cannot accept the daemon's connection", "err", err)
			time.Sleep(time.Second)
			continue
		}
		s.mu.Lock()
		if s.conn != nil {
			_ = s.conn.Close()
		}
		s.conn = conn
		s.mu.Unlock()
		go s.read(conn)
	}
}

func (s *server) read(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	for d := json.NewDecoder(conn); ; {
		var cmd command
		if d.Decode(&cmd) != nil {
			return // the daemon has exited; the agent keeps running
		}
		if cmd.Membership != nil {
			if err := s.agent.SetMembership(*cmd.Membership); err != nil {
				s.log.Error("cannot fully apply the member list", "err", err)
			}
			s.agent.ForceReport()
		}
		if cmd.Config != nil {
			s.agent.Configure(*cmd.Config)
		}
	}
}

func (s *server) queueReport(r Report) {
	s.mu.Lock()
	s.report = &r
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *server) write(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		s.mu.Lock()
		conn, r := s.conn, s.report
		s.report = nil
		s.mu.Unlock()
		if conn == nil || r == nil {
			continue
		}
		_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
		if json.NewEncoder(conn).Encode(r) == nil && len(r.Gaps) > 0 {
			s.agent.AckReport(*r)
		}
	}
}

// Client is the daemon's side of the control socket.
type Client struct {
	socket string
	queue  chan command
}

// NewClient returns a client for the heartbeat process at socket.
func NewClient(socket string) *Client { return &Client{socket: socket, queue: make(chan command, 16)} }

// SetMembership sends the cluster membership.
func (c *Client) SetMembership(s Membership) { c.enqueue(command{Membership: &s}) }

// Configure sends a configuration. It does not block: if the process falls behind, older commands are dropped.
func (c *Client) Configure(cfg gate.HeartbeatConfig) { c.enqueue(command{Config: &cfg}) }

func (c *Client) enqueue(cmd command) {
	for {
		select {
		case c.queue <- cmd:
			return
		default:
		}
		select { // drop the oldest
		case <-c.queue:
		default:
		}
	}
}

// Run maintains the connection until ctx is done. It calls onConnect for each connection and onReport for each report; a zero
// Report signals a disconnect.
func (c *Client) Run(ctx context.Context, onConnect func(), onReport func(Report)) {
	for ctx.Err() == nil {
		var d net.Dialer
		conn, err := d.DialContext(ctx, "unix", c.socket)
		if err != nil {
			poll.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		c.serveConn(ctx, conn, onConnect, onReport)
		onReport(Report{})
	}
}

func (c *Client) serveConn(ctx context.Context, conn net.Conn, onConnect func(), onReport func(Report)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for len(c.queue) > 0 { // left over from the previous connection
		<-c.queue
	}
	go func() {
		defer cancel()
		for e := json.NewEncoder(conn); ; {
			select {
			case <-ctx.Done():
				return
			case cmd := <-c.queue:
				_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
				if e.Encode(cmd) != nil {
					return
				}
			}
		}
	}()
	onConnect()
	for d := json.NewDecoder(conn); ; {
		var r Report
		if d.Decode(&r) != nil {
			return
		}
		onReport(r)
	}
}
