//go:build integration || full

package faults

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

const (
	// waitTimeout bounds waits that take seconds on an idle machine.
	waitTimeout  = 4 * time.Minute
	numRegisters = 3
	// remoteHost is the data node of the second site, which only the site faults add.
	remoteHost = "r1"

	postgresPort, readWritePort, etcdPort, etcdPeerPort = 5442, 5432, 2379, 2380

	postgresVolume, etcdVolume = "/var/lib/pgha/postgres", "/var/lib/pgha/etcd"
)

var (
	hosts     = []string{"n1", "n2", "witness"}
	dataHosts = hosts[:2]
)

// cluster is a lab cluster into which faults are injected sequentially.
type cluster struct {
	*testbed.Bed
	dir    string
	caPool *x509.CertPool
	ids    atomic.Int64

	fixture *clustertest.Fixture // nil without the realistic database
}

// newCluster starts two data nodes and a witness, with separate volumes for PostgreSQL and etcd. The hosts stop when the test ends.
func newCluster(t *testing.T, initArgs ...string) *cluster {
	t.Helper()
	return newClusterWithSettings(t, nil, initArgs...)
}

// newRealisticCluster is newCluster with the realistic database, which each trial verifies at its end.
func newRealisticCluster(t *testing.T, initArgs ...string) *cluster {
	t.Helper()
	c := newClusterWithSettings(t, clustertest.FixtureSettings(), initArgs...)
	c.fixture = clustertest.LoadFixture(t, c.Bed, bin)
	return c
}

// newClusterWithSettings is newCluster with testbed.Bed.Settings.
func newClusterWithSettings(t *testing.T, settings []string, initArgs ...string) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "pgha-faults-")
	if err != nil {
		t.Fatal(err)
	}
	// The postgres user must be able to traverse the directory.
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	bed, err := testbed.New(t.Context(), dir, bin, lab.OneProcessor, lab.RealDisks)
	if err != nil {
		t.Fatal(err)
	}
	bed.Settings = settings
	c := &cluster{Bed: bed, dir: dir}
	t.Cleanup(func() { _ = bed.Close() })
	if err := c.bootstrap(timeoutContext(t, 3*waitTimeout), initArgs...); err != nil {
		clustertest.ShowLogs(t, c.dir)
		c.close(t)
		t.Fatal(err)
	}
	return c
}

// newDedicatedCluster is newCluster for a test that does not share its cluster.
func newDedicatedCluster(t *testing.T, initArgs ...string) *cluster {
	t.Helper()
	return newCluster(t, initArgs...).closeOnCleanup(t)
}

// closeOnCleanup destroys the cluster when the test ends.
func (c *cluster) closeOnCleanup(t *testing.T) *cluster {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			clustertest.ShowLogs(t, c.dir)
		}
		c.close(t)
	})
	return c
}

// close destroys the cluster. After a failure it keeps the files if PGHA_FAULTS_KEEP is set.
func (c *cluster) close(t *testing.T) {
	t.Helper()
	err := c.Close()
	if t.Failed() && os.Getenv("PGHA_FAULTS_KEEP") != "" {
		t.Logf("kept: %s", c.dir)
	} else {
		err = errors.Join(err, os.RemoveAll(c.dir))
	}
	if err != nil {
		t.Errorf("clean up: %v", err)
	}
}

func (c *cluster) addHost(ctx context.Context, name string) error {
	volumes := []lab.Volume{{Path: etcdVolume, Bytes: 512 << 20}}
	if name != "witness" {
		volumes = append(volumes, lab.Volume{Path: postgresVolume, Bytes: 2 << 30})
	}
	_, err := c.Lab.AddHost(ctx, name, lab.HostOptions{Volumes: volumes})
	return err
}

func (c *cluster) hasRemoteNode() bool { return c.Host(remoteHost) != nil }

// allDataHosts returns the data nodes of all sites.
func (c *cluster) allDataHosts() []string {
	if c.hasRemoteNode() {
		return append(slices.Clone(dataHosts), remoteHost)
	}
	return dataHosts
}

func (c *cluster) bootstrap(ctx context.Context, initArgs ...string) (err error) {
	for _, name := range hosts {
		if err := c.addHost(ctx, name); err != nil {
			return err
		}
	}
	if err := c.Bootstrap(ctx, initArgs...); err != nil {
		return err
	}
	if _, err := c.waitAllHealthy(ctx); err != nil {
		return err
	}
	if err := c.CreateApp(ctx, "n1"); err != nil {
		return err
	}
	c.caPool, err = c.CA("n1")
	return err
}

// execSQL runs statements on a data node as the application's user.
func (c *cluster) execSQL(ctx context.Context, host string, statements ...string) (string, error) {
	return c.Pgha(ctx, host, "psql", "--node", host, "-d", testbed.AppDatabase, "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1",
		"-c", "SET ROLE "+testbed.AppUser+"; "+strings.Join(statements, "; "))
}

// readRowIDs returns a data node's row IDs, starting at first.
func (c *cluster) readRowIDs(ctx context.Context, host string, first int64) (map[int64]bool, error) {
	out, err := c.execSQL(ctx, host, fmt.Sprintf("SELECT id FROM fault_rows WHERE id >= %d", first))
	if err != nil {
		return nil, err
	}
	present := map[int64]bool{}
	for line := range strings.Lines(out) {
		id, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read rows back: %w", err)
		}
		present[id] = true
	}
	return present, nil
}

// waitAllHealthy waits until all nodes report a healthy cluster with the same primary.
func (c *cluster) waitAllHealthy(ctx context.Context) (first api.Status, err error) {
	err = testbed.Until(ctx, "a healthy cluster, as all nodes see it", func() error {
		for i, h := range hosts {
			s, err := c.WaitHealthy(ctx, h)
			if err != nil {
				return testbed.Permanent(fmt.Errorf("asked %s: %w", h, err))
			}
			if i == 0 {
				first = s
			}
			if s.Leader != first.Leader {
				return fmt.Errorf("%s says that the primary is %s, %s says %s", h, s.Leader, hosts[0], first.Leader)
			}
		}
		return nil
	})
	return first, err
}

func (c *cluster) newTarget(host string, port uint16, dial func(context.Context, string, string) (net.Conn, error)) (Target, error) {
	cfg, err := testbed.AppConfig(c.Lab, c.caPool, c.Addr(host), port)
	if err != nil {
		return Target{}, err
	}
	cfg.DialFunc = dial
	t := Target{Config: cfg, ServerNames: map[string]string{}, ViaHAProxy: port == readWritePort}
	if host == remoteHost { // each round trip of a handshake may cross the link twice
		t.Timeout = 3 * defaultClientTimeout
	}
	if c.hasRemoteNode() { // leaves CPU time for the fourth host and the link
		t.Delay = 4 * defaultClientDelay
	}
	for _, h := range c.allDataHosts() {
		t.ServerNames[c.Addr(h)] = h
	}
	for k := range numRegisters {
		t.Keys = append(t.Keys, k+1)
	}
	return t, nil
}

// moveEtcdLeader transfers etcd leadership to a data node, and returns nil only if that node already leads. The witness is the
// preferred leader, so it must be unreachable.
func (c *cluster) moveEtcdLeader(host string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	byID := map[uint64]string{}
	var target, leader uint64
	clients := map[string]*clientv3.Client{}
	for _, h := range dataHosts {
		client, err := c.newEtcdClient(h)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }()
		st, err := client.Status(ctx, client.Endpoints()[0])
		if err != nil {
			return fmt.Errorf("ask etcd on %s: %w", h, err)
		}
		if h == host {
			target, leader = st.Header.MemberId, st.Leader
		}
		byID[st.Header.MemberId], clients[h] = h, client
	}
	switch {
	case leader == target:
		return nil
	case byID[leader] == "":
		return fmt.Errorf("etcd's leader is %x, not on a data node", leader)
	}
	if _, err := clients[byID[leader]].MoveLeader(ctx, target); err != nil {
		return fmt.Errorf("move etcd's leadership from %s to %s: %w", byID[leader], host, err)
	}
	return fmt.Errorf("etcd's leadership was just moved to %s", host)
}

// newEtcdClient connects to a host's etcd member with that node's certificate.
func (c *cluster) newEtcdClient(host string) (*clientv3.Client, error) {
	h := c.Host(host)
	dir := pki.Dir{Path: h.Path(config.DefaultPaths().PKI())}
	bundle := dir.BundlePath(pki.RoleNode)
	cert, err := tls.LoadX509KeyPair(bundle, bundle)
	if err != nil {
		return nil, fmt.Errorf("read certificate of %s: %w", host, err)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + net.JoinHostPort("127.0.0.1", strconv.Itoa(etcdPort))},
		TLS:       &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: c.caPool, MinVersion: tls.VersionTLS12},
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return h.Dial(ctx, "tcp", addr) }),
		},
	})
	if err != nil {
		return nil, fmt.Errorf("open etcd client: %w", err)
	}
	return client, nil
}

// timeoutContext returns a context for one wait. Timeouts are generous: they stop a hung test and do not assert speed.
func timeoutContext(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), d, fmt.Errorf("not within %s", d))
	t.Cleanup(cancel)
	return ctx
}

// Matchers that select the processes to signal.
var (
	isPostgres = func(p lab.Proc) bool { return p.Comm == "postgres" }
	isDaemon   = func(p lab.Proc) bool {
		return len(p.Cmdline) > 1 && p.Cmdline[0] == bin && map[string]bool{"run": true, "init": true, "join": true}[p.Cmdline[1]]
	}
	isPatroni = func(p lab.Proc) bool {
		return p.Comm != "postgres" && strings.Contains(strings.Join(p.Cmdline, " "), "patroni.yml")
	}
	isAny = func(lab.Proc) bool { return true }
)

// postmasterMatcher returns a matcher for the only postgres process whose parent is not a postgres process.
func (c *cluster) postmasterMatcher(t *testing.T, host string) func(lab.Proc) bool {
	t.Helper()
	procs, err := c.Host(host).Processes()
	if err != nil {
		t.Fatal(err)
	}
	all := map[int]lab.Proc{}
	for _, p := range procs {
		if isPostgres(p) {
			all[p.PID] = p
		}
	}
	postmasters := maps.Clone(all)
	maps.DeleteFunc(postmasters, func(_ int, p lab.Proc) bool { _, child := all[p.PPID]; return child })
	if len(postmasters) != 1 {
		t.Fatalf("%d of %d processes of PostgreSQL on %s have no other for their parent", len(postmasters), len(all), host)
	}
	return func(p lab.Proc) bool { _, ok := postmasters[p.PID]; return ok }
}
