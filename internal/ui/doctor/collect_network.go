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
	"pgha/internal/base/neterr"
	"pgha/internal/base/netpath"
	"pgha/internal/base/poll"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/haproxy"
)

// Services that members must reach on each other.
const (
	serviceAPI      = "pgha"
	serviceEtcd     = "etcd"
	servicePatroni  = "Patroni"
	servicePostgres = "PostgreSQL"

	probeTimeout = 2 * time.Second
	// serviceRestartTime is what etcd and Patroni's API need to load new CA certificates.
	serviceRestartTime = time.Second
	// dropWindow covers the retransmitted SYN of the other members, which probe at the same time.
	dropWindow = 1500 * time.Millisecond
)

// readNetwork probes the required ports of every other member, with this node's certificate where TLS needs it.
func readNetwork(ctx context.Context, s *localNode) (applyFunc, error) {
	self, err := pki.NewReloader(pki.Dir{Path: s.paths.PKI()}, s.state.Role.Own(), s.log)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var out []Probe
	paths := map[string]netpath.State{}
	probe := func(m cluster.Member, port uint16, service string, f func(context.Context, string, *Probe) error) {
		wg.Go(func() {
			r := Probe{Member: m.Name, Port: port, What: service}
			addr := netip.AddrPortFrom(m.Addr, port).String()
			if err := probeAcrossRestart(ctx, func() error { return f(ctx, addr, &r) }); err != nil {
				r.Error, r.Refused = probeErrorText(err), errors.Is(err, syscall.ECONNREFUSED)
			}
			mu.Lock()
			out = append(out, r)
			mu.Unlock()
		})
	}
	dial := self.DialTLS(probeTimeout, nil)
	handshake := func(ctx context.Context, addr string, _ *Probe) error {
		c, err := dial(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return c.Close()
	}
	connect := func(ctx context.Context, addr string, _ *Probe) error {
		c, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return c.Close()
	}
	for _, m := range s.members {
		if m.Name == s.state.Node || m.State == cluster.StateJoining {
			continue
		}
		wg.Go(func() {
			state := netpath.Probe(ctx, m.APIAddr())
			mu.Lock()
			paths[m.Name] = state
			mu.Unlock()
		})
		probe(m, m.Ports.API, serviceAPI, func(ctx context.Context, addr string, r *Probe) error { return probeClock(ctx, dial, addr, r) })
		probe(m, m.Ports.EtcdPeer, serviceEtcd, handshake)
		if m.Role == cluster.RoleData && s.state.Role == cluster.RoleData {
			probe(m, m.Ports.Patroni, servicePatroni,
				func(ctx context.Context, addr string, _ *Probe) error { return probePatroni(ctx, dial, addr) })
			probe(m, m.Ports.Postgres, servicePostgres, connect)
		}
	}
	dropping := watchDrops(ctx, s)
	wg.Wait()
	return func(f *Facts) { f.Reached, f.Paths, f.Dropping = out, paths, dropping }, nil
}

// probeAcrossRestart repeats a probe once if its connection was refused or broken off, as both a restart and a firewall do.
func probeAcrossRestart(ctx context.Context, probe func() error) error {
	err := probe()
	mayBeRestart := errors.Is(err, syscall.ECONNREFUSED) || neterr.IsLost(err)
	if !mayBeRestart || !poll.Sleep(ctx, serviceRestartTime) {
		return err
	}
	return probe()
}

// serviceOfCounter has the firewall's counters of the ports that only members use.
var serviceOfCounter = map[string]string{"drop_etcdpeer": serviceEtcd, "drop_patroni": servicePatroni, "drop_postgres": servicePostgres}

// watchDrops returns the services for which pgha's firewall is dropping packets. The check "firewall" reports an unreadable table.
func watchDrops(ctx context.Context, s *localNode) (services []string) {
	table, err := firewall.New(s.log)
	if err != nil {
		return nil
	}
	before, _ := table.Counters(ctx)
	var total uint64
	for counter := range serviceOfCounter {
		total += before[counter].Packets
	}
	if total == 0 || !poll.Sleep(ctx, dropWindow) {
		return nil
	}
	after, _ := table.Counters(ctx)
	for counter, service := range serviceOfCounter {
		if after[counter].Packets > before[counter].Packets {
			services = append(services, service)
		}
	}
	return services
}

// probeErrorText omits the operation and address, which the finding already names.
func probeErrorText(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		err = op.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}
	return err.Error()
}

// probeClock measures a member's round-trip time and clock offset. The fastest of several requests counts, because the first
// opens the connection.
func probeClock(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), addr string, r *Probe) error {
	transport := &http.Transport{DialTLSContext: dial}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	for range 4 {
		sent := time.Now()
		at, err := fetchPeerTime(ctx, client, addr)
		if err != nil {
			return err
		}
		trip := time.Since(sent)
		if r.Trip == 0 || trip < r.Trip {
			r.Trip = trip
			r.Clocked = !at.IsZero()
			if r.Clocked { // older versions send no time
				r.Offset = at.Sub(sent.Add(trip / 2).Round(0))
			}
		}
	}
	return nil
}

// probePatroni sends a complete request, because Patroni logs a bare connection as an error. Any response is a success.
func probePatroni(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), addr string) error {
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

func fetchPeerTime(ctx context.Context, c *http.Client, addr string) (time.Time, error) {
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
		return a.At, errors.New("HTTP status " + strconv.Itoa(resp.StatusCode))
	}
	if err := json.Unmarshal(body, &a); err != nil {
		return a.At, fmt.Errorf("read the response: %w", err)
	}
	return a.At, nil
}

func readProxy(ctx context.Context, s *localNode) (applyFunc, error) {
	stats, err := haproxy.Runtime{Socket: s.paths.ProxySocket()}.ShowStat(ctx)
	if err != nil {
		return nil, err
	}
	var out []ProxyServer
	for _, st := range stats {
		out = append(out, ProxyServer{Backend: st.Backend, Name: st.Server, Up: st.Up, Why: st.CheckMessage})
	}
	return func(f *Facts) { f.Proxy = out }, nil
}
