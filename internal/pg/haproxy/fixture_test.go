//go:build integration || full

package haproxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/freeport"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testpki"
	"pgha/tests/kit/wait"
)

const (
	roleNone int32 = iota
	rolePrimary
	roleReplica
	rolePromoting // holds the leader key, but is still in recovery
)

// fakeNode simulates a data node with Patroni's REST API over mutual TLS and an echo server.
type fakeNode struct {
	Server
	role         atomic.Int32
	stalled      atomic.Bool  // checks get no answer
	daemonDown   atomic.Bool  // the checks of pgha fail, and Patroni still answers
	clientSerial atomic.Value // string; of the last check's certificate
	release      chan struct{}

	primaryChecks atomic.Int32
	keepsAlive    atomic.Bool  // like a Patroni with the launcher's patch
	lastClient    atomic.Value // string; the source of the last check
	reused        atomic.Bool  // two checks have shared a connection
}

func newFakeNode(t *testing.T, ca *testpki.Dir, name, certName string) *fakeNode {
	t.Helper()
	n := &fakeNode{release: make(chan struct{})}
	n.Name, n.Addr = name, netip.MustParseAddr("127.0.0.1")

	bundle := ca.WriteBundle(t, name+".pem", "patroni", os.Getuid(), os.Getgid(), certName, "127.0.0.1")
	cfg := ca.ClientTLS(t, bundle)
	cfg.ClientAuth, cfg.ClientCAs = tls.RequireAndVerifyClientCert, cfg.RootCAs
	// A new handshake for each check, so that the certificate is always seen.
	cfg.SessionTicketsDisabled = true
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	n.Patroni = netip.MustParseAddrPort(l.Addr().String()).Port()
	api := &http.Server{Handler: n, ErrorLog: discard}
	var wg sync.WaitGroup
	wg.Go(func() { _ = api.Serve(tls.NewListener(l, cfg)) })

	pg := startEchoServer(t, "127.0.0.1:0", name)
	n.Postgres = netip.MustParseAddrPort(pg.Addr().String()).Port()
	t.Cleanup(func() {
		close(n.release)
		must.Succeed(t, api.Close())
		wg.Wait()
	})
	return n
}

// startEchoServer starts a server that sends its name to each client and then echoes. Closing the listener leaves existing
// connections open.
func startEchoServer(t *testing.T, addr, name string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	must.Succeed(t, err)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				_, _ = io.WriteString(conn, name+"\n")
				_, _ = io.Copy(conn, conn)
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	return l
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if n.stalled.Load() {
		select {
		case <-n.release:
		case <-r.Context().Done():
		}
		return
	}
	if !n.keepsAlive.Load() {
		w.Header().Set("Connection", "close")
	}
	if n.lastClient.Swap(r.RemoteAddr) == r.RemoteAddr {
		n.reused.Store(true)
	}
	n.clientSerial.Store(r.TLS.PeerCertificates[0].SerialNumber.String())
	role := n.role.Load()
	if r.URL.Path == "/primary" {
		n.primaryChecks.Add(1)
	}
	switch {
	case r.URL.Path == "/v1/hello" && n.daemonDown.Load():
		w.WriteHeader(http.StatusInternalServerError)
	case r.URL.Path == "/primary" && role == rolePrimary:
		_, _ = io.WriteString(w, `{"state": "running", "role": "master"}`)
	case r.URL.Path == "/primary" && role == rolePromoting, r.URL.Path == "/replica" && role == roleReplica:
		_, _ = io.WriteString(w, `{"state": "running", "role": "replica"}`)
	default:
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// proxy is a real HAProxy under its own user.
type proxy struct {
	conf    Config
	file    string
	dir     string
	bin     string
	cmd     *exec.Cmd
	runtime Runtime
	master  Master
	uid     int
	gid     int
}

const statusUser, statusPassword = "pgha", "correct-horse-battery"

// newDir creates a directory that HAProxy's user owns and can reach.
func newDir(t *testing.T) (dir string, uid, gid int) {
	t.Helper()
	u, err := user.Lookup("haproxy")
	must.Succeed(t, err)
	uid, err = strconv.Atoi(u.Uid)
	must.Succeed(t, err)
	gid, err = strconv.Atoi(u.Gid)
	must.Succeed(t, err)
	dir, err = os.MkdirTemp("", "pghaha")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chown(dir, uid, gid))
	return dir, uid, gid
}

func newProxy(t *testing.T, ca *testpki.Dir, dir string, uid, gid int, nodes ...*fakeNode) *proxy {
	t.Helper()
	bin, err := exec.LookPath("haproxy")
	must.Succeed(t, err)
	p := &proxy{file: filepath.Join(dir, "haproxy.cfg"), dir: dir, bin: bin, uid: uid, gid: gid}
	free := freePorts(t, 4)
	p.conf = Config{
		Self: nodes[0].Name, Bind: netip.MustParseAddr("127.0.0.1"),
		Ports:       Ports{ReadWrite: free[0], ReadOnly: free[1], Stats: free[2], Health: free[3], API: nodes[0].Patroni},
		Bundle:      ca.WriteBundle(t, "haproxy.pem", "patroni", uid, gid, "haproxy", "127.0.0.1"),
		StatsBundle: ca.WriteBundle(t, "stats.pem", "patroni", uid, gid, "status", "127.0.0.1"),
		CAFile:      ca.File, SocketPath: filepath.Join(dir, "run.sock"), StatsUser: statusUser, StatsPassword: statusPassword,
		Profile: ProfileSteady, // its checks give a busy machine time to answer
	}
	for _, n := range nodes {
		p.conf.Servers = append(p.conf.Servers, n.Server)
	}
	p.runtime, p.master = Runtime{p.conf.SocketPath}, Master{filepath.Join(dir, "master.sock")}
	p.writeConfig(t)
	must.Succeed(t, Validate(t.Context(), bin, p.file))

	out, err := os.Create(filepath.Join(dir, "log"))
	must.Succeed(t, err)
	defer out.Close()
	p.cmd = exec.Command(bin, "-W", "-S", p.master.Socket+",mode,600", "-f", p.file)
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.Dir = dir // HAProxy's user may lack access to the test directory
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, Setpgid: true}
	must.Succeed(t, p.cmd.Start())
	t.Cleanup(func() {
		// Kill the process group: old workers would wait for their sessions.
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
		_ = p.cmd.Wait()
		if t.Failed() {
			data, _ := os.ReadFile(out.Name())
			t.Logf("haproxy's log:\n%s", data)
		}
	})
	wait.ForSuccess(t, "HAProxy to answer", func(ctx context.Context) error {
		_, err := p.runtime.Info(ctx)
		_, errMaster := p.master.Workers(ctx) // the master listens later than its worker
		return errors.Join(err, errMaster)
	})
	return p
}

func (p *proxy) writeConfig(t *testing.T) {
	t.Helper()
	data, err := Render(p.conf)
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(p.file, data, 0o600))
	must.Succeed(t, os.Chown(p.file, p.uid, p.gid))
}

// waitStatus waits until the server states match want, such as {"be_primary/n1": true}.
func (p *proxy) waitStatus(t *testing.T, want map[string]bool) {
	t.Helper()
	wait.ForSuccess(t, fmt.Sprint("servers to be ", want), func(ctx context.Context) error {
		stats, err := p.runtime.ShowStat(ctx)
		if err != nil {
			return err
		}
		got := map[string]bool{}
		for _, s := range stats {
			if _, ok := want[s.Backend+"/"+s.Server]; ok && s.CheckStatus != "" && s.CheckStatus != "INI" {
				got[s.Backend+"/"+s.Server] = s.Up
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("they are %+v", stats)
		}
		return nil
	})
}

// session is a connection through HAProxy.
type session struct {
	net.Conn
	node string // which node answered
}

func dialPort(port uint16) (*session, error) {
	conn, err := net.DialTimeout("tcp", fmt.Sprintf("127.0.0.1:%d", port), time.Minute)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	var name []byte
	for b := make([]byte, 1); ; {
		if _, err := conn.Read(b); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		if b[0] == '\n' {
			return &session{conn, string(name)}, nil
		}
		name = append(name, b[0])
	}
}

func openSession(t *testing.T, port uint16) *session {
	t.Helper()
	s, err := dialPort(port)
	must.Succeed(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// echo returns an error if the session is dead.
func (s *session) echo() error {
	if _, err := io.WriteString(s, "x"); err != nil {
		return err
	}
	_, err := io.ReadFull(s, make([]byte, 1))
	return err
}

func (p *proxy) get(t *testing.T, url string, tlsConfig *tls.Config, user, password string) (int, string, *x509.Certificate) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must.Succeed(t, err)
	if user != "" {
		req.SetBasicAuth(user, password)
	}
	c := &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}}
	resp, err := c.Do(req)
	must.Succeed(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must.Succeed(t, err)
	if resp.TLS == nil {
		return resp.StatusCode, string(body), nil
	}
	return resp.StatusCode, string(body), resp.TLS.PeerCertificates[0]
}

func (p *proxy) health(t *testing.T, path string) int {
	t.Helper()
	code, _, _ := p.get(t, fmt.Sprintf("http://127.0.0.1:%d%s", p.conf.Ports.Health, path), nil, "", "")
	return code
}

func freePorts(t *testing.T, n int) []uint16 {
	t.Helper()
	var ports []uint16
	for range n {
		ports = append(ports, freeport.Next(t))
	}
	return ports
}

// Workers returns the worker processes.
func (m Master) Workers(ctx context.Context) ([]Worker, error) {
	p, err := m.listProcesses(ctx)
	return p.workers, err
}
