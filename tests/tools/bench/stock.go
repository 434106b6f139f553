package main

import (
	"bytes"
	"context"
	"crypto/x509"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"text/template"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"pgha/internal/base/host"
	"pgha/internal/model/pki"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// The ports that the packages use.
const etcdPort, patroniPort = 2379, 8008

// Patroni and HAProxy configurations, based on Patroni's examples.
var (
	//go:embed stock/patroni.yml
	patroniYML string
	//go:embed stock/haproxy.cfg
	haproxyCfg string
)

// stockSystem is the distribution's Patroni, etcd and HAProxy. Lab hosts have no systemd, so a shell loop emulates the units'
// restart policy.
type stockSystem struct {
	lab    *lab.Lab
	dir    string
	signer *pki.CA
	pool   *x509.CertPool
	http   *http.Client
	timers stockTimers
}

// syncStandby is the role of a replica that commits wait for.
const syncStandby = "sync_standby"

func newStock(ctx context.Context, dir string, timers stockTimers, cloudDisks bool) (system, error) {
	l, err := lab.New(ctx, lab.Options{Dir: filepath.Join(dir, "hosts"), CloudDisks: cloudDisks})
	if err != nil {
		return nil, err
	}
	return &stockSystem{lab: l, dir: dir, timers: timers,
		http: &http.Client{Transport: &http.Transport{DialContext: l.Dial, DisableKeepAlives: true}}}, nil
}

func (s *stockSystem) close() error       { return s.lab.Close() }
func (s *stockSystem) hosts() *lab.Lab    { return s.lab }
func (s *stockSystem) ca() *x509.CertPool { return s.pool }

func (s *stockSystem) up(ctx context.Context) (err error) {
	s.signer, err = pki.NewCA("00000000-0000-4000-8000-000000000000", "stock", time.Now())
	if err != nil {
		return err
	}
	s.pool = x509.NewCertPool()
	s.pool.AppendCertsFromPEM(s.signer.CertPEM())
	for _, name := range allHosts {
		if err := addHost(ctx, s.lab, name, lab.HostOptions{}); err != nil {
			return err
		}
	}
	for _, name := range allHosts {
		if err := errors.Join(s.configure(name), s.boot(ctx, name)); err != nil {
			return err
		}
	}
	var primary string
	err = testbed.Until(ctx, "Patroni and its replica", func() error {
		primary, err = s.checkHealth(ctx)
		return err
	})
	if err != nil {
		return err
	}
	for _, args := range testbed.AppSetup() {
		// The same as with pgha psql, as the superuser on the server's host.
		args = append([]string{"-h", "/run/postgresql", "-p", strconv.Itoa(postgresPort)}, args[1:]...)
		if _, err := s.lab.Host(primary).RunAs(ctx, "postgres", "psql", args...); err != nil {
			return err
		}
	}
	return nil
}

// configure writes a data node's configuration files.
func (s *stockSystem) configure(name string) error {
	if name == witness {
		return nil
	}
	h := s.lab.Host(name)
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return errors.Join(errNoPostgres, err)
	}
	values := struct {
		Name, Addr, Subnet, BinDir string
		Etcd                       []string
		Nodes                      map[string]string
		Timers                     stockTimers
	}{Name: name, Addr: h.Addr().String(), Subnet: lab.Subnet().String(), BinDir: servers[0].BinDir,
		Nodes: map[string]string{}, Timers: s.timers}
	for _, n := range allHosts {
		values.Etcd = append(values.Etcd, hostPort(s.lab.Host(n), etcdPort))
	}
	for _, n := range dataHosts {
		values.Nodes[n] = s.lab.Host(n).Addr().String()
	}
	bundle, err := s.certificate(name)
	if err != nil {
		return err
	}
	files := map[string][]byte{"server.pem": bundle}
	for file, text := range map[string]string{"patroni.yml": patroniYML, "haproxy.cfg": haproxyCfg} {
		t, err := template.New(file).Parse(text)
		if err != nil {
			return fmt.Errorf("parse configuration: %w", err)
		}
		var b bytes.Buffer
		if err := t.Execute(&b, values); err != nil {
			return fmt.Errorf("write configuration: %w", err)
		}
		files[file] = b.Bytes()
	}
	owner, err := user.Lookup("postgres")
	if err != nil {
		return fmt.Errorf("find PostgreSQL's user: %w", err)
	}
	uid, err1 := strconv.Atoi(owner.Uid)
	gid, err2 := strconv.Atoi(owner.Gid)
	if err := errors.Join(err1, err2); err != nil {
		return fmt.Errorf("find PostgreSQL's user: %w", err)
	}
	for file, text := range files {
		path := filepath.Join(h.Dir(), "etc", file)
		if err := errors.Join(os.WriteFile(path, text, 0o600), os.Chown(path, uid, gid)); err != nil {
			return fmt.Errorf("write configuration: %w", err)
		}
	}
	data := filepath.Join(h.Dir(), "lib", "postgres")
	if err := errors.Join(os.Mkdir(data, 0o700), os.Chown(data, uid, gid)); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	return nil
}

// certificate issues a PostgreSQL certificate that is valid through either HAProxy.
func (s *stockSystem) certificate(name string) ([]byte, error) {
	key, csr, err := pki.NewKeyAndCSR(name)
	if err != nil {
		return nil, err
	}
	spec := pki.LeafSpec{Identity: pki.Identity{ClusterID: s.signer.ClusterID(), Node: name, Role: pki.RolePostgres}, CommonName: name}
	for _, n := range dataHosts {
		spec.IPs = append(spec.IPs, s.lab.Host(n).Addr())
	}
	cert, err := s.signer.Sign(csr, spec, time.Now())
	if err != nil {
		return nil, err
	}
	return pki.Bundle{KeyPEM: key, CertPEM: cert, CAPEM: s.signer.CertPEM()}.Encode(), nil
}

func (s *stockSystem) boot(ctx context.Context, name string) error {
	h := s.lab.Host(name)
	var peers []string
	for _, n := range allHosts {
		peers = append(peers, n+"=http://"+hostPort(s.lab.Host(n), etcdPort+1))
	}
	client, peer := "http://"+hostPort(h, etcdPort), "http://"+hostPort(h, etcdPort+1)
	err := s.start(ctx, name, "root", "etcd", "--name", name, "--data-dir", "/var/lib/pgha/etcd",
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", strings.Join(peers, ","))
	if err != nil || name == witness {
		return err
	}
	if _, err := h.Run(ctx, "install", "-d", "-o", "postgres", "/run/postgresql"); err != nil {
		return err
	}
	return errors.Join(
		s.start(ctx, name, "postgres", "patroni", "/etc/pgha/patroni.yml"),
		s.start(ctx, name, "root", "haproxy", "-W", "-db", "-f", "/etc/pgha/haproxy.cfg"))
}

// start runs a program until the host is powered off. Like all three units, it restarts the program after systemd's 0.1 s delay.
func (s *stockSystem) start(ctx context.Context, host, username, program string, args ...string) error {
	out, err := os.OpenFile(filepath.Join(s.dir, host+"-"+program+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("make log file: %w", err)
	}
	args = append([]string{"-c", `while :; do "$@"; sleep 0.1; done`, "unit", program}, args...)
	cmd := s.lab.Host(host).CommandAs(context.WithoutCancel(ctx), username, "/bin/sh", args...)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start %s on %s: %w", program, host, err), out.Close())
	}
	go func() {
		_ = cmd.Wait() // exits with its host
		_ = out.Close()
	}()
	return nil
}

// member is an entry in Patroni's GET /cluster response.
type member struct {
	Name     string `json:"name"`
	Role     string `json:"role"`
	State    string `json:"state"`
	Timeline int    `json:"timeline"`
	Lag      any    `json:"lag"` // bytes or "unknown"
}

func (s *stockSystem) checkHealth(ctx context.Context) (string, error) {
	for _, name := range allHosts {
		var health struct {
			Health string `json:"health"`
		}
		if err := s.request(ctx, http.MethodGet, name, etcdPort, "/health", nil, &health); err != nil {
			return "", err
		}
		if health.Health != "true" {
			return "", fmt.Errorf("etcd on %s is not healthy", name)
		}
	}
	var leader, standby member
	for _, name := range dataHosts {
		var c struct {
			Members []member `json:"members"`
		}
		if err := s.request(ctx, http.MethodGet, name, patroniPort, "/cluster", nil, &c); err != nil {
			return "", err
		}
		for _, m := range c.Members {
			switch {
			case m.Role == "leader" && (leader.Name == "" || leader.Name == m.Name):
				leader = m
			case m.Role == syncStandby:
				standby = m
			default:
				return "", fmt.Errorf("%s has no place in a whole cluster: %+v", m.Name, m)
			}
		}
	}
	if leader.State != "running" || standby.State != "running" && standby.State != "streaming" || leader.Timeline != standby.Timeline {
		return "", fmt.Errorf("the leader is %+v, its standby %+v", leader, standby)
	}
	return leader.Name, nil
}

// request sends an HTTP request to a host and decodes the response into v, unless v is nil.
func (s *stockSystem) request(ctx context.Context, method, host string, port int, path string, body, v any) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	reqBody, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+hostPort(s.lab.Host(host), port)+path, bytes.NewReader(reqBody))
	if err != nil {
		return fmt.Errorf("make request: %w", err)
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return fmt.Errorf("ask %s: %w", host, err)
	}
	defer func() { _ = resp.Body.Close() }()
	respBody, err := io.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("ask %s: %w", host, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("ask %s for %s: %s: %s", host, path, resp.Status, respBody)
	}
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(respBody, v); err != nil {
		return fmt.Errorf("read what %s says: %w", host, err)
	}
	return nil
}

// switchover calls Patroni's API, as patronictl does.
func (s *stockSystem) switchover(ctx context.Context, from string) error {
	return s.request(ctx, http.MethodPost, from, patroniPort,
		"/switchover", map[string]string{"leader": from, "candidate": otherDataNode(from)}, nil)
}

func (s *stockSystem) killEtcd(_ context.Context, host string) error {
	n, err := s.lab.Host(host).SignalAll(func(p lab.Proc) bool { return p.Comm == "etcd" }, syscall.SIGKILL)
	if n == 0 {
		err = errors.Join(err, fmt.Errorf("there is no etcd on %s", host))
	}
	return err
}

func (s *stockSystem) moveEtcdLeader(ctx context.Context, host string) error {
	return testbed.Until(ctx, "etcd's leader to be on "+host, func() error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		target, _, err := s.etcdStatus(ctx, host)
		if err != nil || target.Leader == target.Header.MemberId {
			return err
		}
		for _, h := range allHosts {
			st, client, err := s.etcdStatus(ctx, h)
			if err != nil {
				return err
			}
			if st.Leader == st.Header.MemberId {
				_, err = client.MoveLeader(ctx, target.Header.MemberId)
				return errors.Join(err, client.Close(), fmt.Errorf("etcd's leadership was just moved from %s", h))
			}
			if err := client.Close(); err != nil {
				return fmt.Errorf("close etcd client: %w", err)
			}
		}
		return errors.New("no etcd member leads")
	})
}

// etcdStatus returns a member's status and a client, which the caller must close.
func (s *stockSystem) etcdStatus(ctx context.Context, host string) (*clientv3.StatusResponse, *clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + hostPort(s.lab.Host(host), etcdPort)},
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(func(ctx context.Context, a string) (net.Conn, error) { return s.lab.Dial(ctx, "tcp", a) }),
		},
	})
	if err != nil {
		return nil, nil, fmt.Errorf("open etcd client: %w", err)
	}
	st, err := client.Status(ctx, client.Endpoints()[0])
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("ask etcd on %s: %w", host, err), client.Close())
	}
	return st, client, nil
}

// setupCosts returns nil: manual setup takes longer than the measurable machine time.
func (s *stockSystem) setupCosts() []Cost { return nil }

// phases returns nil because Patroni does not record them.
func (s *stockSystem) phases(context.Context, string) (*Phases, error) { return nil, nil }
