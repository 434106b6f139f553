//go:build full && extended

package hostevents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"pgha/internal/base/azure"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

const noEvents = `{"Events":[]}`

// metadataStandIn serves Scheduled Events on the loopback interface of one test host.
type metadataStandIn struct {
	vm string

	mu        sync.Mutex
	status    int
	body      string
	requests  int // since the last call of respond
	approvals []string
}

func startMetadata(t *testing.T, h *lab.Host) *metadataStandIn {
	t.Helper()
	var l net.Listener
	clustertest.Must(t, h.InNetwork(func() (err error) {
		l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		return err
	}))
	m := &metadataStandIn{vm: "vm-" + h.Name(), status: http.StatusOK, body: noEvents}
	server := &http.Server{Handler: m, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	clustertest.Must(t, os.WriteFile(h.Path("/etc/pgha/"+azure.EndpointFile), []byte("http://"+l.Addr().String()), 0o600))
	return m
}

func (m *metadataStandIn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests++
	switch {
	case r.Header.Get("Metadata") != "true" || !r.URL.Query().Has("api-version"):
		w.WriteHeader(http.StatusBadRequest)
	case r.URL.Path == "/metadata/instance/compute/name":
		fmt.Fprint(w, m.vm)
	case r.URL.Path != "/metadata/scheduledevents":
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodPost:
		var body map[string][]map[string]string
		_ = json.NewDecoder(r.Body).Decode(&body)
		for _, start := range body["StartRequests"] {
			m.approvals = append(m.approvals, start["EventId"])
		}
	default:
		w.WriteHeader(m.status)
		fmt.Fprint(w, m.body)
	}
}

func (m *metadataStandIn) respond(status int, body string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status, m.body, m.requests = status, body, 0
}

// announce publishes a pause of the host's VM. Without a delay, the event has started.
func (m *metadataStandIn) announce(vm, source string, delay time.Duration) {
	status, notBefore := "Scheduled", time.Now().Add(delay).UTC().Format(http.TimeFormat)
	if delay == 0 {
		status, notBefore = "Started", ""
	}
	m.respond(http.StatusOK, fmt.Sprintf(`{"Events":[{"EventId":"%s-%s","EventType":"Freeze","Resources":["vm-%[2]s"],"EventSource":%[1]q,
		"EventStatus":%[3]q,"NotBefore":%[4]q,"DurationInSeconds":9}]}`, source, vm, status, notBefore))
}

func (m *metadataStandIn) received() (requests int, approvals []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests, slices.Clone(m.approvals)
}

// balancer acts like Azure's load balancer: it probes /lb every 5 s, spreads new connections and keeps established ones.
type balancer struct {
	r *clustertest.Cluster

	mu       sync.Mutex
	pool     []string
	next     int
	sessions map[string]int
}

func startBalancer(t *testing.T, r *clustertest.Cluster) *balancer {
	b := &balancer{r: r, pool: []string{"n1", "n2"}, sessions: map[string]int{}}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for tick := time.Tick(5 * time.Second); ; {
			select {
			case <-t.Context().Done():
				return
			case <-tick:
			}
			pool := slices.DeleteFunc([]string{"n1", "n2"}, func(host string) bool { return r.Probe(t, host, "/lb") != http.StatusOK })
			b.mu.Lock()
			b.pool = pool
			b.mu.Unlock()
		}
	})
	return b
}

func (b *balancer) Dial(ctx context.Context, network, _ string) (net.Conn, error) {
	b.mu.Lock()
	b.next++
	pool, next := b.pool, b.next
	b.mu.Unlock()
	if len(pool) == 0 {
		return nil, errors.New("the load balancer's pool is empty")
	}
	host := pool[next%len(pool)]
	conn, err := b.r.Lab.Dial(ctx, network, net.JoinHostPort(b.r.Addr(host), "5432"))
	if err != nil {
		return nil, err
	}
	b.addSessions(host, 1)
	return &balancedConn{Conn: conn, closed: sync.OnceFunc(func() { b.addSessions(host, -1) })}, nil
}

// addSessions returns the new number of sessions through host.
func (b *balancer) addSessions(host string, n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sessions[host] += n
	return b.sessions[host]
}

type balancedConn struct {
	net.Conn
	closed func()
}

func (c *balancedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}
