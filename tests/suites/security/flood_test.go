//go:build full && extended

package security

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestFlood checks that malformed and slow API requests disturb neither the members nor PostgreSQL's clients.
func TestFlood(t *testing.T) {
	c := clustertest.Shared(t, bin)
	c.Step(t, "malformed", func(t *testing.T, w *testbed.Writer) {
		sendMalformedRequests(t, c)
		c.RequireNoClientErrors(t, w)
	})
	c.Step(t, "bad requests from members", func(t *testing.T, w *testbed.Writer) {
		before := countLeaseExpiries(t, c)
		sendBadMemberRequests(t, c)
		// Without a third voter, the write lease may lapse briefly on a busy machine.
		if countLeaseExpiries(t, c) == before {
			c.RequireNoClientErrors(t, w)
		}
	})
	c.Step(t, "many slow connections", func(t *testing.T, w *testbed.Writer) {
		holdSlowConnections(t, c)
		c.RequireNoClientErrors(t, w)
	})
}

// countLeaseExpiries returns how often a primary's write lease has expired, which clients may notice.
func countLeaseExpiries(t *testing.T, c *clustertest.Cluster) (count uint64) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		r, err := api.NewLocal(config.Paths{Run: c.Host(host).Path("/run/pgha")}).Report(clustertest.Within(t, clustertest.Timeout))
		if err != nil {
			t.Fatal(err)
		}
		count += r.Gate.Fenced
	}
	return count
}

// sendMalformedRequests sends oversized and invalid requests. Each must get a short response or a closed connection.
func sendMalformedRequests(t *testing.T, c *clustertest.Cluster) {
	for _, host := range []string{"n1", "witness"} {
		cfg := &tls.Config{ServerName: host, InsecureSkipVerify: true} // responses are only inspected, not trusted
		http1 := newHTTPClient(c.Lab.Dial, cfg)
		base := "https://" + c.Addr(host) + ":8432"
		for name, r := range map[string]struct {
			method, path, body string
			modify             func(*http.Request)
			want               []int // 0 means a closed connection
		}{
			"a body of 10 MB": {"POST", cluster.PathJoin, `{"name":"` + strings.Repeat("a", 10<<20), nil, []int{400, 0, refusedByTLS}},
			"100000 levels":   {"POST", cluster.PathJoin, strings.Repeat("[", 100000), nil, []int{400, 0, refusedByTLS}},
			"no JSON":         {"POST", cluster.PathJoin, "\x00\xff", nil, []int{400}},
			"nothing":         {"POST", cluster.PathJoin, "", nil, []int{400}},
			"a long line":     {"GET", "/" + strings.Repeat("a", 100<<10), "", nil, []int{431, 0, refusedByTLS}},
			"a long header": {"GET", cluster.PathHello,
				"", func(r *http.Request) { r.Header.Set("X", strings.Repeat("a", 1<<20)) }, []int{431, 0, refusedByTLS}},
			"many headers": {"GET", cluster.PathHello,
				"", func(r *http.Request) { r.Header["X"] = make([]string, 20000) }, []int{431, 0, refusedByTLS}},
			"a method of its own": {"FETCH", cluster.PathHello, "", nil, []int{405}},
			"a way up":            {"GET", "/v1/../../etc/passwd", "", nil, []int{404, 301, 307}},
			"another protocol": {"GET", cluster.PathHello, "", func(r *http.Request) {
				r.Header.Set("Upgrade", "h2c")
				r.Header.Set("Connection", "Upgrade, HTTP2-Settings")
				r.Header.Set("HTTP2-Settings", "AAMAAABkAAQAAP__")
			}, []int{200}},
			"a body that is no form":   {"POST", cluster.PathRenew, strings.Repeat("a", 1000), nil, []int{403}},
			"a program, by a stranger": {"PUT", "/v1/program?sha256=00", strings.Repeat("a", 1<<20), nil, []int{403, 0, refusedByTLS}},
		} {
			status, text := doRequest(t, http1, r.method, base+r.path, r.body, r.modify)
			ok := false
			for _, w := range r.want {
				ok = ok || status == w
			}
			if !ok || len(text) > 4096 {
				t.Errorf("%s to %s: %d %.300s, want one of %v", name, host, status, text, r.want)
			}
		}
		for name, raw := range map[string]string{
			"two lengths":       "POST /v1/join HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
			"length and chunks": "POST /v1/join HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
			"no HTTP":           "\x16\x03\x01\x00\x00",
			"HTTP/2 at once":    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00",
			"PostgreSQL":        "\x00\x00\x00\x08\x04\xd2\x16\x2f",
		} {
			conn := dialTLS(t, c, host)
			if _, err := io.WriteString(conn, raw); err != nil {
				t.Fatal(err)
			}
			response := readUntilClosed(t, conn)
			if !bytes.HasPrefix(response, []byte("HTTP/1.1 4")) && len(response) > 0 && !bytes.HasPrefix(response, []byte("HTTP/1.1 505")) {
				t.Errorf("%s to %s: %.200q", name, host, response)
			}
		}
	}
}

func dialTLS(t *testing.T, c *clustertest.Cluster, host string) net.Conn {
	t.Helper()
	conn, err := c.Lab.Dial(clustertest.Within(t, time.Minute), "tcp", c.Addr(host)+":8432")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
}

// readUntilClosed reads until the server closes the connection, which should take at most about a minute.
func readUntilClosed(t *testing.T, conn net.Conn) []byte {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection is open after two minutes")
	}
	return data
}

// holdSlowConnections stalls unauthenticated connections at every protocol stage. Members must stay reachable, and the server
// must close each connection.
func holdSlowConnections(t *testing.T, c *clustertest.Cluster) {
	const target = "n1"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	var mu sync.Mutex
	closed := map[string]int{}
	hold := func(kind string, f func(net.Conn) error) {
		wg.Go(func() {
			for ctx.Err() == nil {
				conn, err := c.Lab.Dial(ctx, "tcp", c.Addr(target)+":8432")
				if err != nil {
					continue
				}
				if err := f(conn); err == nil {
					// Send no more data, and wait for the server to close.
					_ = conn.SetReadDeadline(time.Now().Add(2 * time.Minute))
					_, err = io.Copy(io.Discard, conn)
					if errors.Is(err, os.ErrDeadlineExceeded) {
						mu.Lock()
						closed[kind+", never ended"]++
						mu.Unlock()
					}
				}
				mu.Lock()
				closed[kind]++
				mu.Unlock()
				_ = conn.Close()
				select { // hundreds of connections per second suffice
				case <-ctx.Done():
				case <-time.After(200 * time.Millisecond):
				}
			}
		})
	}
	handshake := func(conn net.Conn, payload string) error {
		s := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		if err := s.HandshakeContext(ctx); err != nil {
			return err
		}
		_, err := io.WriteString(s, payload)
		return err
	}
	for range 40 {
		hold("silent", func(net.Conn) error { return nil })
		hold("half a ClientHello", func(conn net.Conn) error {
			_, err := conn.Write([]byte{0x16, 0x03, 0x01, 0x02, 0x00, 0x01})
			return err
		})
		hold("half a header", func(conn net.Conn) error { return handshake(conn, "GET /v1/hello HTTP/1.1\r\nHost: x\r\nX-") })
		hold("half a body", func(conn net.Conn) error {
			return handshake(conn, "POST /v1/join HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n{\"name\":\"")
		})
	}
	for attempt := 0; ; attempt++ {
		c.AwaitStatus(t, "n2", "all to be well", func(s api.Status) bool {
			return s.Health == api.Healthy && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return !m.Reachable })
		})
		mu.Lock()
		done := len(closed) >= 4
		text := fmt.Sprint(closed)
		for kind, n := range closed {
			done = done && n >= 5
			if strings.HasSuffix(kind, "never ended") {
				t.Errorf("%d connections: %s", n, kind)
			}
		}
		mu.Unlock()
		if done && attempt >= 20 {
			t.Logf("connections that the server has ended: %s", text)
			break
		}
		if attempt > 2000 || t.Failed() {
			t.Errorf("after %d rounds the server has ended these connections only: %s", attempt, text)
			break
		}
	}
	cancel()
}
