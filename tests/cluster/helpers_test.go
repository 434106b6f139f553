package cluster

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
	"pgha/tests/cluster/testpki"
	"pgha/tests/freeport"
)

// patience bounds every wait. It is no measure: a busy machine may need it.
const patience = 90 * time.Second

// testCluster makes the configurations of members that share a CA.
type testCluster struct {
	t      *testing.T
	ca     *testpki.CA
	dir    string
	caFile string
	made   map[string]string // name -> peer URL
	quota  int64             // 0: the default
}

func newCluster(t *testing.T) *testCluster {
	t.Helper()
	ca, dir := testpki.New(t), t.TempDir()
	return &testCluster{t: t, ca: ca, dir: dir, caFile: ca.WriteCA(t, dir), made: map[string]string{}}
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
	for name, u := range c.made {
		cfg.InitialCluster[name] = u
	}
	c.made[name] = cfg.PeerURL
	return cfg
}

// testLog writes to the test's log as long as the test runs: what is left of a
// stopped member may have a last word.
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

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

// start starts a member and stops it at the end of the test. Like the daemon it tries
// again while those that could answer are too busy, or have not heard of it yet, and while a
// member whose end a busy disk holds up has its data.
func start(t *testing.T, cfg embedded.Config) *embedded.Server {
	t.Helper()
	var s *embedded.Server
	eventually(t, "start of "+cfg.Name, func() (started bool) {
		var err error
		s, err = embedded.Start(within(t), cfg)
		if err != nil && !errors.Is(err, embedded.ErrNoPeer) && !errors.Is(err, embedded.ErrNotMember) && !errors.Is(err, embedded.ErrInUse) {
			t.Fatalf("start %s: %v", cfg.Name, err)
		}
		return err == nil
	})
	t.Cleanup(s.Stop)
	return s
}

func ready(t *testing.T, servers ...*embedded.Server) {
	t.Helper()
	for _, s := range servers {
		if err := s.WaitReady(within(t)); err != nil {
			t.Fatal(err)
		}
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("not in time: %s", what)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func status(t *testing.T, s *embedded.Server) embedded.Status {
	t.Helper()
	st, err := s.Status(within(t))
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// later says whether etcd asks to try a request again: its leader has changed meanwhile, or a
// disk that others keep busy held it up.
func later(err error) bool {
	var own rpctypes.EtcdError // which has no status
	return errors.As(err, &own) && own.Code() == codes.Unavailable || grpcstatus.Code(err) == codes.Unavailable
}

// taken makes a request until etcd takes it, as Patroni and pgha do.
func taken[T any](t *testing.T, what string, request func() (T, error)) (resp T) {
	t.Helper()
	eventually(t, what, func() bool {
		var err error
		if resp, err = request(); err != nil && !later(err) {
			t.Fatalf("%s: %v", what, err)
		}
		return err == nil
	})
	return resp
}

func put(t *testing.T, c *clientv3.Client, key, value string) {
	t.Helper()
	taken(t, "put "+key, func() (*clientv3.PutResponse, error) { return c.Put(within(t), key, value) })
}

func get(t *testing.T, c *clientv3.Client, key string) string {
	t.Helper()
	resp := taken(t, "get "+key, func() (*clientv3.GetResponse, error) { return c.Get(within(t), key) })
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

// observe builds what the node on the leader would know of the others.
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
		if st, err := m.Status(within(t)); err == nil {
			o.Reachable[st.MemberID], o.Applied[st.MemberID] = true, st.Applied
		}
	}
	return o
}

// grow brings up a cluster of three voters, the third one a witness.
func (c *testCluster) grow(t *testing.T) []*member {
	t.Helper()
	var all []*member
	for i := 1; i <= 3; i++ {
		m := &member{cfg: c.config(i, i == 3)}
		m.cfg.Bootstrap = i == 1
		if i > 1 {
			if _, _, err := all[0].AddLearner(within(t), m.cfg.PeerURL); err != nil {
				t.Fatal(err)
			}
		}
		m.Server = start(t, m.cfg)
		if i == 1 {
			ready(t, m.Server)
		}
		all = append(all, m)
	}
	promote(t, all[0], all...)
	for _, m := range all {
		ready(t, m.Server)
	}
	return all
}

// promote follows DecideMembership until it wants to promote, does it, and waits
// until every member knows.
func promote(t *testing.T, leader *member, all ...*member) embedded.MembershipAction {
	t.Helper()
	var action embedded.MembershipAction
	var reason string
	eventually(t, "learners in sync", func() bool {
		action, reason = embedded.DecideMembership(observe(t, leader, all...))
		return len(action.Promote) > 0
	})
	t.Log(reason)
	if err := leader.Apply(within(t), action); err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		eventually(t, m.cfg.Name+" knows all voters", func() bool {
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
