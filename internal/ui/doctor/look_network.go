package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/haproxy"
)

// What listens on the ports that members need of each other.
const (
	whatAPI      = "pgha"
	whatEtcd     = "etcd"
	whatPatroni  = "Patroni"
	whatPostgres = "PostgreSQL"

	reachTimeout = 2 * time.Second
)

// readNetwork tries the ports that this node needs of each other member, with its
// own certificate where they want one.
func readNetwork(ctx context.Context, s *subject) (put, error) {
	members := s.members
	self, err := pki.NewReloader(pki.Dir{Path: s.paths.PKI()}, s.state.Role.Own(), s.log)
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var out []Reached
	try := func(m cluster.Member, port uint16, what string, f func(context.Context, string, *Reached) error) {
		wg.Go(func() {
			r := Reached{Member: m.Name, Port: port, What: what}
			ctx, cancel := context.WithTimeout(ctx, 2*reachTimeout)
			defer cancel()
			if err := f(ctx, netip.AddrPortFrom(m.Addr, port).String(), &r); err != nil {
				r.Error, r.Refused = plainError(err), errors.Is(err, syscall.ECONNREFUSED)
			}
			mu.Lock()
			out = append(out, r)
			mu.Unlock()
		})
	}
	dial := self.DialTLS(reachTimeout, nil)
	handshake := func(ctx context.Context, addr string, _ *Reached) error {
		c, err := dial(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return c.Close()
	}
	connect := func(ctx context.Context, addr string, _ *Reached) error {
		c, err := (&net.Dialer{Timeout: reachTimeout}).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return c.Close()
	}
	for _, m := range members {
		if m.Name == s.state.Node || m.State == cluster.StateJoining {
			continue
		}
		try(m, m.Ports.API, whatAPI, func(ctx context.Context, addr string, r *Reached) error { return askClock(ctx, dial, addr, r) })
		try(m, m.Ports.EtcdPeer, whatEtcd, handshake)
		if m.Role == cluster.RoleData && s.state.Role == cluster.RoleData {
			try(m, m.Ports.Patroni, whatPatroni, func(ctx context.Context, addr string, _ *Reached) error { return askPatroni(ctx, dial, addr) })
			try(m, m.Ports.Postgres, whatPostgres, connect)
		}
	}
	wg.Wait()
	return func(f *Facts) { f.Reached = out }, nil
}

// plainError leaves out what the finding says anyway.
func plainError(err error) string {
	var op *net.OpError
	if errors.As(err, &op) && op.Err != nil {
		err = op.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}
	return err.Error()
}

// askClock asks a member for its time: the first time to open the connection, then
// again to measure the way there and back.
func askClock(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), addr string, r *Reached) error {
	transport := &http.Transport{DialTLSContext: dial}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	for range 4 {
		sent := time.Now()
		at, err := alive(ctx, client, addr)
		if err != nil {
			return err
		}
		trip := time.Since(sent)
		if r.Trip == 0 || trip < r.Trip {
			r.Trip = trip
			if r.Clocked = !at.IsZero(); r.Clocked { // an older version does not say
				r.Offset = at.Sub(sent.Add(trip / 2).Round(0))
			}
		}
	}
	return nil
}

// askPatroni makes a whole request: Patroni logs a connection without one as an
// error. Any answer will do.
func askPatroni(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), addr string) error {
	transport := &http.Transport{DialTLSContext: dial, DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+addr+"/liveness", nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<16))
	return errors.Join(err, resp.Body.Close())
}

func alive(ctx context.Context, c *http.Client, addr string) (time.Time, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+addr+api.PathAlive, nil)
	if err != nil {
		return time.Time{}, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return time.Time{}, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	if err != nil {
		return time.Time{}, err
	}
	var a api.AliveAnswer
	if resp.StatusCode != http.StatusOK {
		return a.At, errors.New("it answers " + strconv.Itoa(resp.StatusCode))
	}
	if err := json.Unmarshal(body, &a); err != nil {
		return a.At, fmt.Errorf("read its answer: %w", err)
	}
	return a.At, nil
}

func readProxy(ctx context.Context, s *subject) (put, error) {
	stats, err := haproxy.Runtime{Socket: s.paths.ProxySocket()}.ShowStat(ctx)
	if err != nil {
		return nil, err
	}
	var out []Server
	for _, st := range stats {
		out = append(out, Server{Backend: st.Backend, Name: st.Server, Up: st.Up, Why: st.CheckMessage})
	}
	return func(f *Facts) { f.Proxy = out }, nil
}
