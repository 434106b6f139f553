//go:build integration || full

package patroni

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"pgha/internal/base/host"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testpki"
	"pgha/tests/kit/wait"
)

// testEnv is one etcd and any number of Patroni nodes on this host, all using TLS.
type testEnv struct {
	dir                string
	ca                 *testpki.Dir
	uid, gid           int
	bin                string
	version            Version
	pgMajor            int
	pgBin              string
	etcdAddr           string
	etcd               *clientv3.Client
	adminBundle        string
	unprivilegedBundle string
}

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	// Not t.TempDir: PostgreSQL's user needs access, and socket paths must be short.
	dir, err := os.MkdirTemp("", "pghapt")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o755))
	cred, err := host.Credential(OSUser)
	must.Succeed(t, err)
	bin, err := exec.LookPath("patroni")
	must.Succeed(t, err)
	version, err := InstalledVersion(t.Context(), bin)
	must.Succeed(t, err)
	l := &testEnv{dir: dir, ca: testpki.NewDir(t, dir), uid: int(cred.Uid), gid: int(cred.Gid), bin: bin, version: version}
	for major := newestPostgres; major >= oldestPostgres && l.pgBin == ""; major-- {
		path := fmt.Sprintf("/usr/lib/postgresql/%d/bin", major)
		if _, err := os.Stat(filepath.Join(path, "postgres")); err == nil {
			l.pgBin, l.pgMajor = path, major
		}
	}
	if l.pgBin == "" {
		t.Fatal("PostgreSQL is not installed")
	}
	l.adminBundle = l.ca.WriteBundle(t, "admin.pem", CNAdmin, 0, 0)
	l.unprivilegedBundle = l.ca.WriteBundle(t, "other.pem", "haproxy", 0, 0)
	l.startEtcd(t)
	return l
}

func (e *testEnv) startEtcd(t *testing.T) {
	t.Helper()
	bundle := e.ca.WriteBundle(t, "etcd.pem", "etcd", 0, 0, "127.0.0.1")
	e.etcdAddr = freeAddr(t, "127.0.0.1").String()
	clientURL := url.URL{Scheme: "https", Host: e.etcdAddr}
	peerURL := url.URL{Scheme: "http", Host: freeAddr(t, "127.0.0.1").String()}
	cfg := embed.NewConfig()
	cfg.Dir = filepath.Join(e.dir, "etcd")
	cfg.Name = "lab"
	cfg.LogLevel = "error"
	cfg.UnsafeNoFsync = true
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{clientURL}, []url.URL{clientURL}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{peerURL}, []url.URL{peerURL}
	cfg.InitialCluster = cfg.Name + "=" + peerURL.String()
	cfg.ClientTLSInfo.CertFile, cfg.ClientTLSInfo.KeyFile = bundle, bundle
	cfg.ClientTLSInfo.TrustedCAFile = e.ca.File
	cfg.ClientTLSInfo.ClientCertAuth = true
	server, err := embed.StartEtcd(cfg)
	must.Succeed(t, err)
	t.Cleanup(server.Close)
	select {
	case <-server.Server.ReadyNotify():
	case <-time.After(2 * time.Minute):
		t.Fatal("etcd is not ready after two minutes")
	}
	e.etcd, err = clientv3.New(clientv3.Config{Endpoints: []string{clientURL.String()}, TLS: e.ca.ClientTLS(t, e.unprivilegedBundle)})
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, e.etcd.Close()) })
}

// newMember reserves the ports of a node on addr.
func (e *testEnv) newMember(t *testing.T, name, addr string) Member {
	return Member{
		Name: name, Addr: netip.MustParseAddr(addr),
		Postgres: freeAddr(t, addr).Port(), Patroni: freeAddr(t, addr).Port(),
	}
}

// node is one Patroni instance of a testEnv.
type node struct {
	env  *testEnv
	conf Config
	yaml string
	cmd  *exec.Cmd
	done chan struct{}
	log  string
}

func (e *testEnv) newNode(t *testing.T, m Member, members ...Member) *node {
	t.Helper()
	dir := filepath.Join(e.dir, m.Name)
	for _, d := range []string{dir, dir + "/data", dir + "/run", dir + "/log", dir + "/log/postgres"} {
		must.Succeed(t, os.Mkdir(d, 0o750))
		must.Succeed(t, os.Chown(d, e.uid, e.gid))
	}
	must.Succeed(t, os.Chmod(dir, 0o755))
	return &node{
		env: e, yaml: filepath.Join(dir, "patroni.yml"), log: filepath.Join(dir, "patroni.log"),
		conf: Config{
			Version: e.version, Scope: testScope, Name: m.Name, Addr: m.Addr,
			Ports:   Ports{Postgres: m.Postgres, Patroni: m.Patroni},
			DataDir: dir + "/data/pg", BinDir: e.pgBin, PGMajor: e.pgMajor,
			SocketDir: dir + "/run", LogDir: dir + "/log",
			Bundle:         e.ca.WriteBundle(t, m.Name+"-patroni.pem", CNPatroni, e.uid, e.gid, m.Addr.String()),
			PostgresBundle: e.ca.WriteBundle(t, m.Name+"-postgres.pem", m.Name, e.uid, e.gid, m.Addr.String()),
			CAFile:         e.ca.File, EtcdAddr: e.etcdAddr,
			RESTUser: testUser, RESTPassword: testPassword, Members: members,
			MemoryBytes: 256 * mib, CPUs: 2, DiskBytes: 4 * gib,
		},
	}
}

func (n *node) writeConfig(t *testing.T) {
	t.Helper()
	data, err := Render(n.conf)
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(n.yaml, data, 0o600))
	must.Succeed(t, os.Chown(n.yaml, n.env.uid, n.env.gid))
}

func (n *node) start(t *testing.T) {
	t.Helper()
	out, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must.Succeed(t, err)
	defer out.Close()
	cred, err := host.Credential(OSUser)
	must.Succeed(t, err)
	launcher := filepath.Join(n.env.dir, "launcher.py")
	must.Succeed(t, WriteLauncher(filepath.Dir(launcher)))
	python, args, err := Interpreter(n.env.bin)
	must.Succeed(t, err)
	n.cmd = exec.Command(python, append(args, launcher, n.yaml)...)
	n.cmd.Stdout, n.cmd.Stderr = out, out
	n.cmd.Dir = "/"
	n.cmd.Env = []string{"PATH=/usr/bin:/bin", "LANG=C.UTF-8", "HOME=" + n.conf.SocketDir, "PYTHONPATH=" + os.Getenv("PYTHONPATH"),
		"PGHA_SOCKET=" + fmt.Sprintf("%s/.s.PGSQL.%d", n.conf.SocketDir, n.conf.Ports.Postgres),
		`PGHA_ENVIRONMENT={"ORACLE_HOME":"/opt/it's"}`}
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &cred, Setsid: true}
	must.Succeed(t, n.cmd.Start())
	restarted := n.done != nil
	n.done = make(chan struct{})
	go func(cmd *exec.Cmd, done chan struct{}) { _ = cmd.Wait(); close(done) }(n.cmd, n.done)
	if restarted {
		return
	}
	t.Cleanup(func() {
		n.stop(t)
		if t.Failed() {
			data, _ := os.ReadFile(n.log)
			t.Logf("log of %s:\n%s", n.conf.Name, data)
		}
	})
}

// stop terminates Patroni, which stops PostgreSQL, and ensures that both have exited. PostgreSQL is not Patroni's child process.
func (n *node) stop(t *testing.T) {
	t.Helper()
	_ = n.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-n.done:
	case <-time.After(time.Minute):
		t.Errorf("patroni of %s did not stop within a minute", n.conf.Name)
		_ = n.cmd.Process.Kill()
		<-n.done
	}
	if pid, running := runningPostmaster(n.conf.DataDir); running {
		_ = syscall.Kill(pid, syscall.SIGQUIT)
		wait.ForSuccess(t, "postmaster of "+n.conf.Name+" to end", func(context.Context) error {
			if _, running := runningPostmaster(n.conf.DataDir); running {
				return fmt.Errorf("pid %d lives", pid)
			}
			return nil
		})
	}
}

func (n *node) client(t *testing.T) *Client {
	return NewClient("https://"+hostPort(n.conf.Addr, n.conf.Ports.Patroni),
		n.env.ca.ClientTLS(t, n.env.unprivilegedBundle), testUser, testPassword)
}

// waitRole waits until the node runs in the role.
func (n *node) waitRole(t *testing.T, role Role) NodeStatus {
	t.Helper()
	var s NodeStatus
	wait.ForSuccess(t, fmt.Sprintf("%s to be %s", n.conf.Name, role), func(ctx context.Context) (err error) {
		select {
		case <-n.done:
			t.Fatalf("patroni of %s has ended: %s", n.conf.Name, n.cmd.ProcessState)
		default:
		}
		if s, err = n.client(t).Status(ctx); err != nil {
			return err
		}
		if s.Role != role || s.State != "running" {
			return fmt.Errorf("it is %s, %s", s.Role, s.State)
		}
		if s.SystemID == "" { // a new leader may report it late
			return errors.New("it tells no system identifier")
		}
		return nil
	})
	return s
}

func freeAddr(t *testing.T, ip string) netip.AddrPort {
	t.Helper()
	return netip.AddrPortFrom(netip.MustParseAddr(strings.Trim(ip, "[]")), freeport.Next(t))
}
