//go:build full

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
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/clustertest"
)

// TestFlood: what strangers send to the API, and how slowly, bothers neither the
// members' calls nor the clients of PostgreSQL.
func TestFlood(t *testing.T) {
	c := clustertest.Shared(t, bin)
	c.Step(t, "malformed", func(t *testing.T, w *testbed.Writer) {
		malformed(t, c)
		c.RequireNoClientErrors(t, w)
	})
	c.Step(t, "bad requests from members", func(t *testing.T, w *testbed.Writer) {
		before := fenced(t, c)
		spoilt(t, c)
		// Without a third voter, a busy machine may keep the primary from its promise for a moment.
		if fenced(t, c) == before {
			c.RequireNoClientErrors(t, w)
		}
	})
	c.Step(t, "many slow connections", func(t *testing.T, w *testbed.Writer) {
		slow(t, c)
		c.RequireNoClientErrors(t, w)
	})
}

// fenced is how often the promise of a primary has run out, which its clients may notice.
func fenced(t *testing.T, c *clustertest.Cluster) (times uint64) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		r, err := api.NewLocal(config.Paths{Run: c.Host(host).Path("/run/pgha")}).Report(clustertest.Within(t, clustertest.Timeout))
		if err != nil {
			t.Fatal(err)
		}
		times += r.Gate.Fenced
	}
	return times
}

// malformed sends what is too much or not what it should be. Each is answered, or
// cut off, and costs nothing.
func malformed(t *testing.T, c *clustertest.Cluster) {
	for _, host := range []string{"n1", "witness"} {
		cfg := &tls.Config{ServerName: host, InsecureSkipVerify: true} // what it sends is looked at, not trusted
		http1 := client(c.Lab.Dial, cfg)
		base := "https://" + c.Addr(host) + ":8432"
		for what, r := range map[string]struct {
			method, path, body string
			change             func(*http.Request)
			want               []int // 0: cut off
		}{
			"a body of 10 MB":     {"POST", cluster.PathJoin, `{"name":"` + strings.Repeat("a", 10<<20), nil, []int{400, 0, refusedByTLS}},
			"100000 levels":       {"POST", cluster.PathJoin, strings.Repeat("[", 100000), nil, []int{400, 0, refusedByTLS}},
			"no JSON":             {"POST", cluster.PathJoin, "\x00\xff", nil, []int{400}},
			"nothing":             {"POST", cluster.PathJoin, "", nil, []int{400}},
			"a long line":         {"GET", "/" + strings.Repeat("a", 100<<10), "", nil, []int{431, 0, refusedByTLS}},
			"a long header":       {"GET", cluster.PathHello, "", func(r *http.Request) { r.Header.Set("X", strings.Repeat("a", 1<<20)) }, []int{431, 0, refusedByTLS}},
			"many headers":        {"GET", cluster.PathHello, "", func(r *http.Request) { r.Header["X"] = make([]string, 20000) }, []int{431, 0, refusedByTLS}},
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
			status, text := ask(t, http1, r.method, base+r.path, r.body, r.change)
			ok := false
			for _, w := range r.want {
				ok = ok || status == w
			}
			if !ok || len(text) > 4096 {
				t.Errorf("%s to %s: %d %.300s, want one of %v", what, host, status, text, r.want)
			}
		}
		for what, raw := range map[string]string{
			"two lengths":       "POST /v1/join HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
			"length and chunks": "POST /v1/join HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
			"no HTTP":           "\x16\x03\x01\x00\x00",
			"HTTP/2 at once":    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00",
			"PostgreSQL":        "\x00\x00\x00\x08\x04\xd2\x16\x2f",
		} {
			conn := rawTLS(t, c, host)
			if _, err := io.WriteString(conn, raw); err != nil {
				t.Fatal(err)
			}
			answer := readAll(t, conn)
			if !bytes.HasPrefix(answer, []byte("HTTP/1.1 4")) && len(answer) > 0 && !bytes.HasPrefix(answer, []byte("HTTP/1.1 505")) {
				t.Errorf("%s to %s: %.200q", what, host, answer)
			}
		}
	}
}

func rawTLS(t *testing.T, c *clustertest.Cluster, host string) net.Conn {
	t.Helper()
	conn, err := c.Lab.Dial(clustertest.Within(t, time.Minute), "tcp", c.Addr(host)+":8432")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
}

// readAll reads until the other side ends it, which it must within a minute or so.
func readAll(t *testing.T, conn net.Conn) []byte {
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

// slow opens what a stranger can, in every state in which a connection may stand
// still. The members see and reach each other all the while, and each of these
// connections is ended by the server.
func slow(t *testing.T, c *clustertest.Cluster) {
	const target = "n1"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	var mu sync.Mutex
	ended := map[string]int{}
	hold := func(kind string, f func(net.Conn) error) {
		wg.Go(func() {
			for ctx.Err() == nil {
				conn, err := c.Lab.Dial(ctx, "tcp", c.Addr(target)+":8432")
				if err != nil {
					continue
				}
				if err := f(conn); err == nil {
					// Nothing more is said; how it ends is the server's part.
					_ = conn.SetReadDeadline(time.Now().Add(2 * time.Minute))
					_, err = io.Copy(io.Discard, conn)
					if errors.Is(err, os.ErrDeadlineExceeded) {
						mu.Lock()
						ended[kind+", never ended"]++
						mu.Unlock()
					}
				}
				mu.Lock()
				ended[kind]++
				mu.Unlock()
				_ = conn.Close()
				select { // hundreds a second are enough
				case <-ctx.Done():
				case <-time.After(200 * time.Millisecond):
				}
			}
		})
	}
	handshake := func(conn net.Conn, then string) error {
		s := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		if err := s.HandshakeContext(ctx); err != nil {
			return err
		}
		_, err := io.WriteString(s, then)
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
	for round := 0; ; round++ {
		c.AwaitStatus(t, "n2", "all to be well", func(s api.Status) bool {
			return s.Health == api.Healthy && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return !m.Reachable })
		})
		mu.Lock()
		done := len(ended) >= 4
		text := fmt.Sprint(ended)
		for kind, n := range ended {
			done = done && n >= 5
			if strings.HasSuffix(kind, "never ended") {
				t.Errorf("%d connections: %s", n, kind)
			}
		}
		mu.Unlock()
		if done && round >= 20 {
			t.Logf("connections that the server has ended: %s", text)
			break
		}
		if round > 2000 || t.Failed() {
			t.Errorf("after %d rounds the server has ended these connections only: %s", round, text)
			break
		}
	}
	cancel()
}
