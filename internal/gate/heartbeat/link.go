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

	"pgha/internal/gate"
)

// order is what a daemon says to its heart: one of these.
type order struct {
	Setup  *Setup                `json:"setup,omitempty"`
	Orders *gate.HeartbeatConfig `json:"orders,omitempty"`
}

// Serve runs a heart that its daemon speaks to at the socket, until ctx ends.
func Serve(ctx context.Context, log *slog.Logger, socket string, kernel func(port uint16) (Kernel, error)) error {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", socket)
	if err != nil {
		return fmt.Errorf("listen to the daemon: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	if err := os.Chmod(socket, 0o600); err != nil {
		return errors.Join(err, l.Close())
	}
	s := &server{log: log, wake: make(chan struct{}, 1)}
	s.h = New(Config{Log: log, Clock: gate.SystemClock{}, Kernel: kernel, Tell: s.tell})
	go s.write(ctx)
	go s.accept(ctx, l)
	s.h.Run(ctx)
	return nil
}

// server has one daemon at a time: the one that came last.
type server struct {
	log  *slog.Logger
	h    *Heart
	wake chan struct{}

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
			s.log.Error("cannot listen to the daemon", "err", err)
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
		var o order
		if d.Decode(&o) != nil {
			return // the daemon is gone, and the heart goes on
		}
		if o.Setup != nil {
			if err := s.h.Setup(*o.Setup); err != nil {
				s.log.Error("cannot do all of it", "err", err)
			}
			s.h.Again()
		}
		if o.Orders != nil {
			s.h.Obey(*o.Orders)
		}
	}
}

func (s *server) tell(r Report) {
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
			s.h.Taken(*r)
		}
	}
}

// Client is the daemon's end.
type Client struct {
	socket string
	next   chan order
}

// NewClient returns the client of the heart at the socket.
func NewClient(socket string) *Client { return &Client{socket: socket, next: make(chan order, 16)} }

// Setup tells the heart what it has to know of the cluster.
func (c *Client) Setup(s Setup) { c.say(order{Setup: &s}) }

// Obey gives the heart orders. It does not block: a heart that does not keep up gets
// newer ones.
func (c *Client) Obey(o gate.HeartbeatConfig) { c.say(order{Orders: &o}) }

func (c *Client) say(o order) {
	for {
		select {
		case c.next <- o:
			return
		default:
		}
		select { // the oldest goes
		case <-c.next:
		default:
		}
	}
}

// Run speaks with the heart until ctx ends. met is called for each connection, and
// told with all that the heart tells; its zero value says that there is none now.
func (c *Client) Run(ctx context.Context, met func(), told func(Report)) {
	for ctx.Err() == nil {
		var d net.Dialer
		conn, err := d.DialContext(ctx, "unix", c.socket)
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(50 * time.Millisecond):
			}
			continue
		}
		c.speak(ctx, conn, met, told)
		told(Report{})
	}
}

func (c *Client) speak(ctx context.Context, conn net.Conn, met func(), told func(Report)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for len(c.next) > 0 { // of a connection before
		<-c.next
	}
	go func() {
		defer cancel()
		for e := json.NewEncoder(conn); ; {
			select {
			case <-ctx.Done():
				return
			case o := <-c.next:
				_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
				if e.Encode(o) != nil {
					return
				}
			}
		}
	}()
	met()
	for d := json.NewDecoder(conn); ; {
		var r Report
		if d.Decode(&r) != nil {
			return
		}
		told(r)
	}
}
