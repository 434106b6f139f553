//go:build integration || full

package daemon

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node/install"
)

// initNodeFiles writes the same files as pgha init.
func initNodeFiles(t testing.TB) (config.Paths, config.State) {
	t.Helper()
	p := tempPaths(t)
	cfg := testConfig("n1", cluster.RoleData)
	cfg.Postgres.DataDir = install.DefaultDataDir(p, 15)
	s, err := install.PrepareInit(t.Context(), p, cfg, testSettings, []string{"db.example.com"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p, s
}

func tryOpen(p config.Paths) error {
	_, err := Open(Options{Paths: p, Log: discardLog()})
	return err
}

func TestPrepareInit(t *testing.T) {
	p, s := initNodeFiles(t)
	if s.Phase != config.PhaseReady || !s.IsBootstrapNode || s.Bootstrapped || s.Node != "n1" || s.ClusterName != "shop" {
		t.Errorf("state is %+v", s)
	}
	read, err := config.LoadState(p)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(s, read, cmpAddrs); diff != "" {
		t.Errorf("state read back (-want +got):\n%s", diff)
	}
	if err := tryOpen(p); err != nil {
		t.Errorf("open: %v", err)
	}
	for path, mode := range map[string]fs.FileMode{
		p.State(): 0o600, p.SealingKey(): 0o600, p.SealedCAKey(): 0o600, p.Secrets(): 0o600, p.PKI() + "/admin.pem": 0o600,
		config.CAPath(p): 0o644, p.Config(): 0o644,
	} {
		if st, err := os.Stat(path); err != nil || st.Mode().Perm() != mode {
			t.Errorf("%s: mode %v, %v, want %v", path, st.Mode(), err, mode)
		}
	}
	if config.AdminBundlePath(p) != p.PKI()+"/admin.pem" {
		t.Errorf("the admin's bundle is %s", config.AdminBundlePath(p))
	}
	// The CA key and the secrets are stored encrypted.
	for _, path := range []string{p.SealedCAKey(), p.Secrets()} {
		data, err := os.ReadFile(path)
		if err != nil || strings.Contains(string(data), "PRIVATE KEY") || strings.Contains(string(data), "patroni_rest") {
			t.Errorf("%s is not sealed (%v)", path, err)
		}
	}
}

func TestOpenRefuses(t *testing.T) {
	other, otherState := initNodeFiles(t)
	copyOther := func(t *testing.T, p config.Paths, names ...string) {
		for _, name := range names {
			data, err := os.ReadFile(filepath.Join(other.PKI(), name))
			if err == nil {
				err = os.WriteFile(filepath.Join(p.PKI(), name), data, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	edit := func(t *testing.T, path, old, replacement string) {
		data, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(data), old) {
			t.Fatalf("%s holds no %q (%v)", path, old, err)
		}
		writeFile(t, path, strings.ReplaceAll(string(data), old, replacement))
	}
	remove := func(t *testing.T, path string) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		name   string
		change func(t *testing.T, p config.Paths, s config.State)
		want   func(s config.State) []string // error substrings
	}{
		{"no state", func(t *testing.T, p config.Paths, s config.State) { remove(t, p.State()) },
			func(config.State) []string { return []string{"state.json is missing", "pgha reset --force"} }},
		{"damaged state", func(t *testing.T, p config.Paths, s config.State) { writeFile(t, p.State(), "{") },
			func(config.State) []string { return []string{"state.json"} }},
		{"empty state", func(t *testing.T, p config.Paths, s config.State) { writeFile(t, p.State(), "{}") },
			func(config.State) []string { return []string{"lacks the cluster ID or node name"} }},
		{"unfinished init", func(t *testing.T, p config.Paths, s config.State) { edit(t, p.State(), "ready", "preparing") },
			func(config.State) []string { return []string{"pgha init was interrupted", "pgha reset"} }},
		{"unfinished join", func(t *testing.T, p config.Paths, s config.State) {
			edit(t, p.State(), "ready", "preparing")
			edit(t, p.State(), `"founder": true`, `"founder": false`)
		}, func(config.State) []string { return []string{"pgha join was interrupted"} }},
		{"no configuration", func(t *testing.T, p config.Paths, s config.State) { remove(t, p.Config()) },
			func(config.State) []string { return []string{"pgha.yml does not exist"} }},
		{"configuration of another node",
			func(t *testing.T, p config.Paths, s config.State) { edit(t, p.Config(), "name: n1", "name: n7") },
			func(config.State) []string {
				return []string{`data node "n7" of cluster "shop"`, `data node "n1" of cluster "shop"`}
			}},
		{"configuration of another cluster", func(t *testing.T, p config.Paths, s config.State) {
			edit(t, p.Config(), "cluster: shop", "cluster: mill")
		},
			func(config.State) []string { return []string{`of cluster "mill"`, `of cluster "shop"`} }},
		{"configuration of another role",
			func(t *testing.T, p config.Paths, s config.State) { edit(t, p.Config(), "role: data", "role: witness") },
			func(config.State) []string { return []string{"witness node", "data node"} }},
		{"CA missing", func(t *testing.T, p config.Paths, s config.State) { remove(t, config.CAPath(p)) },
			func(config.State) []string { return []string{"ca.crt", "no spare copy", "pgha reset --force"} }},
		{"certificate missing", func(t *testing.T, p config.Paths, s config.State) { remove(t, p.PKI()+"/postgres.pem") },
			func(config.State) []string { return []string{"postgres.pem", "no spare copy"} }},
		{"CA of another cluster", func(t *testing.T, p config.Paths, s config.State) { copyOther(t, p, "ca.crt") },
			func(s config.State) []string {
				return []string{otherState.ClusterID, s.ClusterID, "ca.crt"}
			}},
		{"certificate of another cluster", func(t *testing.T, p config.Paths, s config.State) { copyOther(t, p, "node.pem") },
			func(s config.State) []string { return []string{"node.pem", otherState.ClusterID, s.ClusterID} }},
		{"key open to others", func(t *testing.T, p config.Paths, s config.State) {
			if err := os.Chmod(p.PKI()+"/node.pem", 0o644); err != nil {
				t.Fatal(err)
			}
		}, func(config.State) []string { return []string{"0644", "can be read by others"} }},
		{"data directory not named", func(t *testing.T, p config.Paths, s config.State) {
			edit(t, p.Config(), "  data_dir:", "  # data_dir:")
		},
			func(config.State) []string { return []string{"postgres.data_dir is missing", "/postgres/15/data"} }},
		{"sealing key missing", func(t *testing.T, p config.Paths, s config.State) { remove(t, p.SealingKey()) },
			func(config.State) []string { return []string{"sealing.key"} }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p, s := initNodeFiles(t)
			tc.change(t, p, s)
			before := fileHashes(t, p)
			err := tryOpen(p)
			if err == nil {
				t.Fatal("it opened")
			}
			for _, want := range tc.want(s) {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error %q does not say %q", err, want)
				}
			}
			if diff := cmp.Diff(before, fileHashes(t, p)); diff != "" {
				t.Errorf("files were changed (-before +after):\n%s", diff)
			}
		})
	}
}

func TestRemovePrepared(t *testing.T) {
	p, s := initNodeFiles(t)
	if err := install.RemovePrepared(p); err == nil {
		t.Error("the files of a node were removed")
	}
	if err := tryOpen(p); err != nil {
		t.Fatalf("the node was harmed: %v", err)
	}
	s.Phase = config.PhasePreparing
	if err := s.Save(p); err != nil {
		t.Fatal(err)
	}
	if err := install.RemovePrepared(p); err != nil {
		t.Fatal(err)
	}
	for path := range fileHashes(t, p) {
		if !strings.HasPrefix(path, p.PatroniDir()) { // Patroni's launcher, which Open has written
			t.Errorf("%s is left", path)
		}
	}
	if _, err := install.CheckFresh(p, true); err != nil {
		t.Errorf("the host is not fresh: %v", err)
	}
	if err := install.RemovePrepared(p); err != nil {
		t.Errorf("again: %v", err)
	}
}

// joinFixture is the side that answers a join.
type joinFixture struct {
	id   cluster.Identity
	ca   *pki.CA
	key  cluster.SealingKey
	self cluster.Member
}

func newJoinFixture(t *testing.T) joinFixture {
	t.Helper()
	now := time.Now()
	id, err := cluster.NewIdentity("shop", now)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := pki.NewCA(id.ID, id.Name, now)
	if err != nil {
		t.Fatal(err)
	}
	key, err := cluster.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	return joinFixture{id: id, ca: ca, key: key, self: testMembers()[0]}
}

// accept returns the response that admits the node of req.
func (f joinFixture) accept(t *testing.T, req cluster.JoinRequest) cluster.JoinResponse {
	t.Helper()
	joined := cluster.Member{Name: req.Name, Role: req.Role, Addr: req.Addr, Ports: req.Ports, SANs: req.SANs, State: cluster.StateJoining}
	members := []cluster.Member{f.self, joined}
	resp := cluster.JoinResponse{
		Identity: f.id, CAPEM: f.ca.CertPEM(), Certs: map[pki.Role][]byte{}, Members: members, Settings: testSettings,
		InitialCluster: map[string]string{"n1": f.self.PeerURL(), req.Name: joined.PeerURL()},
	}
	for role, spec := range cluster.LeafSpecs(f.id, joined, members, testSettings) {
		cert, err := f.ca.Sign(req.CSRs[role], spec, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		resp.Certs[role] = cert
	}
	if req.Role == cluster.RoleData {
		secrets, err := cluster.NewSecrets()
		if err != nil {
			t.Fatal(err)
		}
		keyPEM, err := f.ca.KeyPEM()
		if err != nil {
			t.Fatal(err)
		}
		encrypted, err := cluster.EncryptCAKey(f.key, f.id.ID, keyPEM)
		if err != nil {
			t.Fatal(err)
		}
		resp.Secrets, resp.SealedCAKey, resp.ClusterKey = &secrets, encrypted, f.key[:]
	}
	return resp
}

func TestJoining(t *testing.T) {
	f := newJoinFixture(t)
	for _, role := range []cluster.NodeRole{cluster.RoleData, cluster.RoleWitness} {
		t.Run(string(role), func(t *testing.T) {
			p := tempPaths(t)
			cfg := testConfig("n2", role)
			cfg.Cluster = "main" // a joiner learns the name with the answer
			cfg.Address = netip.MustParseAddr("10.0.0.2")
			if role == cluster.RoleData {
				cfg.Postgres.DataDir = install.DefaultDataDir(p, 15)
			}
			tok := cluster.Token{ID: "t1", ClusterID: f.id.ID, Role: role}

			requested := cfg
			requested.Postgres.BinDir = ""
			j := install.NewJoiner(p, requested, tok, []string{"db.example.com"})
			check, err := j.PreflightRequest(cluster.Hello{PGMajor: 15})
			if err != nil {
				t.Fatal(err)
			}
			major := map[cluster.NodeRole]int{cluster.RoleData: 15}[role]
			if check.PGMajor != major || j.PGMajor() != major || len(check.CSRs) != len(role.Roles()) {
				t.Errorf("the question is %v with PostgreSQL %d and %d requests", check, check.PGMajor, len(check.CSRs))
			}
			if got := fileHashes(t, p); len(got) > 0 {
				t.Fatalf("a question wrote %v", got)
			}

			j.SetConfig(cfg)
			first, err := j.Request()
			if err != nil {
				t.Fatal(err)
			}
			if s, err := config.LoadState(p); err != nil || s.Phase != config.PhasePreparing || s.IsBootstrapNode {
				t.Errorf("state is %+v, %v", s, err)
			}
			// The response is lost; the retry is recognized by its keys.
			j = install.NewJoiner(p, cfg, tok, []string{"db.example.com"})
			retry, err := j.Request()
			if err != nil {
				t.Fatal(err)
			}
			a, errA := cluster.CSRHash(first.CSRs)
			b, errB := cluster.CSRHash(retry.CSRs)
			if a != b || errA != nil || errB != nil {
				t.Errorf("the repetition has other keys: %s %v, %s %v", a, errA, b, errB)
			}

			s, err := j.Finish(f.accept(t, retry))
			if err != nil {
				t.Fatal(err)
			}
			if s.Phase != config.PhaseReady || s.ClusterName != "shop" || s.ClusterID != f.id.ID || s.TokenID != "t1" {
				t.Errorf("state is %+v", s)
			}
			if err := tryOpen(p); err != nil {
				t.Errorf("open: %v", err)
			}
			entries, err := os.ReadDir(p.PKI())
			if err != nil {
				t.Fatal(err)
			}
			var names []string
			for _, e := range entries {
				names = append(names, e.Name())
			}
			want := []string{"admin.pem", "ca.crt", "ca.key.sealed", "haproxy.pem",
				"node.pem", "patroni.pem", "postgres.pem", "sealing.key"}
			if role == cluster.RoleWitness { // its only secret is its own key
				want = []string{"ca.crt", "witness.pem"}
				if _, err := os.Stat(p.Secrets()); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("a witness has secrets (%v)", err)
				}
			}
			if diff := cmp.Diff(want, names); diff != "" {
				t.Errorf("files in %s (-want +got):\n%s", p.PKI(), diff)
			}
		})
	}
}

// A data node cannot run without the secrets: the response is rejected, and the join can be retried.
func TestJoiningWithoutSecrets(t *testing.T) {
	f, p := newJoinFixture(t), tempPaths(t)
	j := install.NewJoiner(p, testConfig("n2", cluster.RoleData), cluster.Token{ClusterID: f.id.ID}, nil)
	req, err := j.Request()
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*cluster.JoinResponse){
		"no secrets":      func(r *cluster.JoinResponse) { r.Secrets = nil },
		"no sealing key":  func(r *cluster.JoinResponse) { r.ClusterKey = nil },
		"no certificate":  func(r *cluster.JoinResponse) { delete(r.Certs, pki.RolePatroni) },
		"another's":       func(r *cluster.JoinResponse) { r.Certs[pki.RoleNode] = r.Certs[pki.RoleAdmin] },
		"no CA":           func(r *cluster.JoinResponse) { r.CAPEM = nil },
		"nobody's answer": func(r *cluster.JoinResponse) { *r = cluster.JoinResponse{} },
	} {
		resp := f.accept(t, req)
		change(&resp)
		if _, err := j.Finish(resp); err == nil {
			t.Errorf("%s: no error", name)
		}
		if s, err := config.LoadState(p); err != nil || s.Phase != config.PhasePreparing {
			t.Errorf("%s: state is %+v, %v", name, s, err)
		}
	}
	if _, err := j.Finish(f.accept(t, req)); err != nil {
		t.Errorf("a good answer afterwards: %v", err)
	}
}
