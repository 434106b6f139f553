package etcd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"pgha/embedded"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/testpki"
	"pgha/tests/kit/wait"
)

// waitTimeout bounds every wait, generously enough for a busy machine.
const waitTimeout = 90 * time.Second

// testCluster makes the configurations of members that share a CA.
type testCluster struct {
	t        *testing.T
	ca       *testpki.CA
	dir      string
	caFile   string
	peerURLs map[string]string // name -> peer URL
	quota    int64             // 0: the default
}

func newCluster(t *testing.T) *testCluster {
	t.Helper()
	ca, dir := testpki.New(t), t.TempDir()
	return &testCluster{t: t, ca: ca, dir: dir, caFile: ca.WriteCA(t, dir), peerURLs: map[string]string{}}
}

// config returns the configuration of member i, named n<i>; a witness has no
// client listener.
func (c *testCluster) config(i int, witness bool) embedded.Config {
	c.t.Helper()
	name, ip := fmt.Sprintf("n%d", i), fmt.Sprintf("127.0.0.%d", i+1)
	leaf := c.ca.Write(c.t, c.dir, name, ip, "127.0.0.1")
	cfg := embedded.Config{
		Name: name, DataDir: filepath.Join(c.dir, name, "etcd"), PeerURL: freeURL(c.t, ip),
		CertFile: leaf, KeyFile: leaf, CAFile: c.caFile, Token: "3f0c-test",
		WALSegmentBytes: 1 << 20, QuotaBytes: c.quota, InitialCluster: map[string]string{},
		Log: slog.New(slog.NewTextHandler(&testLog{t: c.t, name: name}, nil)),
	}
	if !witness {
		cfg.ClientURL = freeURL(c.t, ip)
	}
	for name, u := range c.peerURLs {
		cfg.InitialCluster[name] = u
	}
	c.peerURLs[name] = cfg.PeerURL
	return cfg
}

// testLog writes to the test's log until the test ends. A stopped member's goroutines may still log after that.
type testLog struct {
	t    *testing.T
	name string
}

func (l *testLog) Write(p []byte) (int, error) {
	if l.t.Context().Err() == nil {
		l.t.Logf("%s %s", l.name, strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

func freeURL(t *testing.T, ip string) string {
	t.Helper()
	return fmt.Sprintf("https://%s:%d", ip, freeport.Next(t))
}

func testCtx(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// start starts a member and stops it when the test ends. Like the daemon, it retries while peers are busy or do not know the
// member yet, and while a slowly stopping predecessor still locks the data.
func start(t *testing.T, cfg embedded.Config) *embedded.Server {
	t.Helper()
	var s *embedded.Server
	wait.Until(t, "start of "+cfg.Name, func() (started bool) {
		var err error
		s, err = embedded.Start(testCtx(t), cfg)
		if err != nil && !errors.Is(err, embedded.ErrNoPeer) && !errors.Is(err, embedded.ErrNotMember) &&
			!errors.Is(err, embedded.ErrInUse) {
			t.Fatalf("start %s: %v", cfg.Name, err)
		}
		return err == nil
	})
	t.Cleanup(s.Stop)
	return s
}

func awaitReady(t *testing.T, servers ...*embedded.Server) {
	t.Helper()
	for _, s := range servers {
		if err := s.WaitReady(testCtx(t)); err != nil {
			t.Fatal(err)
		}
	}
}

func status(t *testing.T, s *embedded.Server) embedded.Status {
	t.Helper()
	st, err := s.Status(testCtx(t))
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// isUnavailable reports whether a request should be retried, such as after a leader change or a disk stall.
func isUnavailable(err error) bool {
	var etcdErr rpctypes.EtcdError // carries no gRPC status
	return errors.As(err, &etcdErr) && etcdErr.Code() == codes.Unavailable || grpcstatus.Code(err) == codes.Unavailable
}

// retryUnavailable repeats a request while etcd is unavailable, as Patroni and pgha do.
func retryUnavailable[T any](t *testing.T, desc string, request func() (T, error)) (resp T) {
	t.Helper()
	wait.Until(t, desc, func() bool {
		var err error
		if resp, err = request(); err != nil && !isUnavailable(err) {
			t.Fatalf("%s: %v", desc, err)
		}
		return err == nil
	})
	return resp
}

func put(t *testing.T, c *clientv3.Client, key, value string) {
	t.Helper()
	retryUnavailable(t, "put "+key, func() (*clientv3.PutResponse, error) { return c.Put(testCtx(t), key, value) })
}

func get(t *testing.T, c *clientv3.Client, key string) string {
	t.Helper()
	resp := retryUnavailable(t, "get "+key, func() (*clientv3.GetResponse, error) { return c.Get(testCtx(t), key) })
	if len(resp.Kvs) == 0 {
		return ""
	}
	return string(resp.Kvs[0].Value)
}

// member is one running member with its configuration.
type member struct {
	cfg embedded.Config
	*embedded.Server
}

// observe builds the leader's view of the membership.
func observe(t *testing.T, leader *member, all ...*member) embedded.MembershipObservation {
	t.Helper()
	st := status(t, leader.Server)
	o := embedded.MembershipObservation{
		Members: st.Members, Committed: st.Committed,
		Reachable: map[uint64]bool{}, Applied: map[uint64]uint64{}, Expected: map[string]bool{},
		EvenFor: time.Hour,
	}
	for _, m := range all {
		o.Expected[m.cfg.PeerURL] = true
		if m.Server == nil {
			continue
		}
		if st, err := m.Status(testCtx(t)); err == nil {
			o.Reachable[st.MemberID], o.Applied[st.MemberID] = true, st.Applied
		}
	}
	return o
}

// startThreeVoters starts a cluster whose third voter is a witness.
func (c *testCluster) startThreeVoters(t *testing.T) []*member {
	t.Helper()
	var all []*member
	for i := 1; i <= 3; i++ {
		m := &member{cfg: c.config(i, i == 3)}
		m.cfg.Bootstrap = i == 1
		if i > 1 {
			if _, _, err := all[0].AddLearner(testCtx(t), m.cfg.PeerURL); err != nil {
				t.Fatal(err)
			}
		}
		m.Server = start(t, m.cfg)
		if i == 1 {
			awaitReady(t, m.Server)
		}
		all = append(all, m)
	}
	promote(t, all[0], all...)
	for _, m := range all {
		awaitReady(t, m.Server)
	}
	return all
}

// promote polls embedded.DecideMembership until it proposes a promotion, applies it, and waits until all members see it.
func promote(t *testing.T, leader *member, all ...*member) embedded.MembershipAction {
	t.Helper()
	var action embedded.MembershipAction
	var reason string
	wait.Until(t, "learners in sync", func() bool {
		action, reason = embedded.DecideMembership(observe(t, leader, all...))
		return len(action.Promote) > 0
	})
	t.Log(reason)
	if err := leader.Apply(testCtx(t), action); err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		wait.Until(t, m.cfg.Name+" knows all voters", func() bool {
			for _, other := range status(t, m.Server).Members {
				if other.Learner {
					return false
				}
			}
			return true
		})
	}
	return action
}
