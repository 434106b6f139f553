//go:build full && extended

package bootstrap

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/testbed"
)

// joinFixture has a main cluster (n1 and the witness w1), another cluster (o1) and a fresh host (x1).
type joinFixture struct {
	bed   *testbed.Bed
	main  testbed.InitResult
	other testbed.InitResult
	etcd  *clientv3.Client // connected to n1

	expiring     api.TokenAnswer // created during setup, so that its lifetime passes while other scenarios run
	otherStopped bool            // the daemon of o1 does not run
}

// TestBadInputWithCluster checks that bad input is rejected on cluster nodes and on a joining host.
func TestBadInputWithCluster(t *testing.T) {
	r := clustertest.NewEmpty(t, bin)
	c := &joinFixture{}
	r.Setup(t, func(t *testing.T) { c.create(t, r.Bed) })

	r.Scenario(t, "bad joins", c.testBadJoins)
	r.Scenario(t, "wrong server certificate", c.testManInTheMiddle)
	r.Scenario(t, "on nodes", c.testBadCommandsOnNodes)
	r.Scenario(t, "files", c.testBadFiles)
	r.Scenario(t, "foreign etcd data", c.testForeignEtcdData)
	r.Scenario(t, "unreachable", c.testUnreachableCluster)
	r.Scenario(t, "expired", func(t *testing.T) {
		expiring, expiry := c.expiring.Token, c.expiring.Expires
		err := testbed.Until(timeoutCtx(t, commandTimeout), "the token to expire", func() error {
			if time.Now().After(expiry) {
				return nil
			}
			return fmt.Errorf("%s left", time.Until(expiry))
		})
		if err != nil {
			t.Fatal(err)
		}
		checkRejected(t, c.bed,
			"x1", []badInputCase{{name: "token", args: c.joinArgs("--witness", expiring),
				want: []string{"this token expired at", "pgha token create"}}},
			etcdSnapshotter(c.etcd))
	})
	r.Scenario(t, "valid join", func(t *testing.T) {
		// The rejected attempts must not prevent a valid join.
		if _, err := c.bed.Join(timeoutCtx(t, commandTimeout), "x1", c.createToken(t, "n1", "--witness"), "--witness"); err != nil {
			t.Fatal(err)
		}
	})
}

func (f *joinFixture) create(t *testing.T, bed *testbed.Bed) {
	t.Helper()
	*f = joinFixture{bed: bed}
	ctx := timeoutCtx(t, 2*commandTimeout)
	if err := f.bed.AddHosts(ctx, "n1", "w1", "o1", "x1"); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var mainErr, otherErr error
	wg.Go(func() {
		if f.main, mainErr = f.bed.Init(ctx, "n1"); mainErr == nil {
			_, mainErr = f.bed.Join(ctx, "w1", f.main.Witness.Token, "--witness")
		}
	})
	wg.Go(func() { f.other, otherErr = f.bed.Init(ctx, "o1", "--cluster", "other", "--async") })
	wg.Wait()
	err := errors.Join(mainErr, otherErr)
	if err == nil {
		_, err = f.bed.WaitStatus(ctx, "o1", "an asynchronous cluster", func(s api.Status) bool { return s.Promise.Mode == "async" })
	}
	if err != nil {
		t.Fatal(err)
	}
	f.etcd = testEnv{t, f.bed}.etcdClient("n1")
	// A join's last etcd write happens after the command has finished.
	err = testbed.Until(ctx, "the witness to be a full member", func() error {
		members, _, err := cluster.NewStore(f.etcd, f.main.ClusterID).Members(ctx)
		for _, m := range members {
			if m.State != cluster.StateMember {
				err = errors.Join(err, fmt.Errorf("%s is %s", m.Name, m.State))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	f.runJSON(t, &f.expiring, "n1", "token", "create", "--json", "--ttl", "1m", "--witness")
}

// stopOther stops the daemon of o1 if it runs.
func (f *joinFixture) stopOther(t *testing.T) {
	t.Helper()
	if !f.otherStopped {
		clustertest.Must(t, f.bed.Signal("o1", syscall.SIGTERM))
		f.otherStopped = true
	}
}

// joinArgs returns the arguments for a join of x1.
func (f *joinFixture) joinArgs(extraArgs ...string) []string {
	return append([]string{"join", "--no-service", "--yes", "--name", "x1", "--address", f.bed.Addr("x1")}, extraArgs...)
}

// runJSON runs a command that must succeed and decodes its output into v.
func (f *joinFixture) runJSON(t *testing.T, v any, host string, args ...string) {
	t.Helper()
	out, stderr, code := runPghaAs(t, f.bed.Host(host), "", args...)
	if code != 0 {
		t.Fatalf("pgha %v on %s: exit status %d: %s", args, host, code, stderr)
	}
	if err := json.Unmarshal([]byte(out), v); err != nil {
		t.Fatalf("read the answer of pgha %v: %v: %s", args, err, out)
	}
}

func (f *joinFixture) createToken(t *testing.T, host string, args ...string) string {
	t.Helper()
	var a api.TokenAnswer
	f.runJSON(t, &a, host, append([]string{"token", "create", "--json"}, args...)...)
	return a.Token
}

// mistype changes one letter in the middle of a token.
func mistype(token string) string {
	b := []byte(token)
	i := len(b) / 2
	if b[i]++; b[i] > 'z' || b[i] == '8' {
		b[i] = 'a'
	}
	return string(b)
}

func (f *joinFixture) testBadJoins(t *testing.T) {
	data, used := f.main.Data.Token, f.main.Witness.Token
	unused := f.createToken(t, "n1", "--witness", "--uses", "20")
	var revoked api.TokenAnswer
	f.runJSON(t, &revoked, "n1", "token", "create", "--json", "--witness")
	f.runJSON(t, &struct{}{}, "n1", "token", "revoke", "--json", revoked.ID)
	preparing := fmt.Sprintf(`{"cluster_id":%q,"cluster_name":"other","node":"x1","role":"witness","phase":"preparing"}`, f.other.ClusterID)
	file := filepath.Join(f.bed.Host("x1").Dir(), "token")
	if err := os.WriteFile(file, []byte(data[:len(data)-1]+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	apt := mountOver("/usr/bin/apt-get", "/dev/null")
	checkRejected(t, f.bed, "x1", []badInputCase{
		{name: "a letter is missing", args: f.joinArgs(data[:len(data)-1]),
			want: []string{"incomplete or mistyped: copy it again in full"}},
		{name: "a letter is missing in a file", args: f.joinArgs("--token-file", file), want: []string{"incomplete or mistyped"}},
		{name: "a letter is wrong", args: f.joinArgs(mistype(data)), want: []string{"incomplete or mistyped"}},
		{name: "cut in two", args: f.joinArgs("--witness", data[:50], data[50:]), want: []string{"this token is for a data node"}},
		{name: "token of another version", args: f.joinArgs(strings.Replace(data, "pgha1_", "pgha2_", 1)),
			want: []string{"format version 2, but this pgha reads version 1"}},
		{name: "data token for a witness", args: f.joinArgs("--witness", data),
			want: []string{"for a data node: run pgha join TOKEN, without --witness"}},
		{name: "two tokens", args: f.joinArgs(unused, unused), want: []string{"join takes one token"}},
		{name: "used", args: f.joinArgs(used), want: []string{"has been used by w1 at", "pgha token create"}},
		{name: "revoked", args: f.joinArgs("--witness", revoked.Token), want: []string{revoked.ID + " was revoked", "pgha token create"}},
		{name: "for another node", args: f.joinArgs("--witness", f.createToken(t, "n1", "--witness", "--name", "y1")),
			want: []string{"is for the node y1, not for x1"}},
		{name: "name of the witness", args: f.joinArgs("--witness", "--name", "w1", unused),
			want: []string{"has a member w1 already (" + f.bed.Addr("w1"), "choose another name"}},
		{name: "name of the first node", args: f.joinArgs("--name", "n1", data),
			want: []string{"has a member n1 already", "choose another name"}},
		{name: "address of the witness", args: f.joinArgs("--witness", "--address", f.bed.Addr("w1"), unused),
			setup: withAddress(f.bed.Addr("w1")),
			want:  []string{"member w1 has the address " + f.bed.Addr("w1") + " already"}},
		{name: "address of nobody", args: f.joinArgs("--witness", "--address", "10.123.0.200", unused),
			want: []string{"10.123.0.200 is not on this host"}},
		{name: "reserved name", args: f.joinArgs("--witness", "--name", "admin", unused), want: []string{`"admin" is reserved`}},
		{name: "load balancer name", args: f.joinArgs("--san", "-", data), want: []string{"--san"}},
		{name: "a flag of init", args: f.joinArgs("--cluster", "x", data), want: []string{"not defined: -cluster", "pgha join --help"}},
		{name: "nobody to ask", args: []string{"join", "--no-service", "--name", "x1", data},
			want: []string{"no terminal to ask on", "--yes"}},
		{name: "packages missing, install refused", args: []string{"join", "--no-service", "--name", "x1", data},
			setup: chainSetups(apt, mountOver("/usr/bin/patroni", "/dev/null")),
			want:  []string{"did not install", "patroni, python3-etcd, python3-idna", "--yes"}},
		{name: "another PostgreSQL", args: f.joinArgs(data),
			setup: chainSetups(apt, mountOver("/usr/lib/postgresql", ""), withFile("/usr/lib/postgresql/14/bin/postgres", "")),
			want:  []string{"no apt-get", "install postgresql-" + pgserver.Major()}},
		{name: "port taken", args: f.joinArgs("--witness", unused), setup: occupyPort(f.bed.Addr("x1"), "2380"),
			want: []string{"port 2380 (etcd_peer) is taken by python3 (pid "}},
		{name: "data directory not empty", args: f.joinArgs(data),
			setup: withFile(clustertest.DataDir+"/base", ""), want: []string{"is not empty"}},
		{name: "half a join to another cluster", args: f.joinArgs("--witness", unused),
			setup: withFile("/var/lib/pgha/state.json", preparing),
			want: []string{"unfinished join of this host is to cluster " + f.other.ClusterID,
				"for cluster " + f.main.ClusterID, "pgha reset"}},
	}, etcdSnapshotter(f.etcd))
}

// testManInTheMiddle runs an impostor at the address in the token. The join must detect it and send it nothing.
func (f *joinFixture) testManInTheMiddle(t *testing.T) {
	x := f.bed.Host("x1")
	key, cert := filepath.Join(x.Dir(), "mitm.key"), filepath.Join(x.Dir(), "mitm.crt")
	runOnHost(t, x, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
		"-subj", "/CN=n1", "-addext", "subjectAltName=IP:"+f.bed.Addr("n1"), "-keyout", key, "-out", cert)
	bundle := filepath.Join(x.Dir(), "o1.pem")
	data, err := os.ReadFile(f.bed.Host("o1").Path("/var/lib/pgha/pki/node.pem"))
	if err == nil {
		err = os.WriteFile(bundle, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	impersonate := func(cert, key string, extraArgs ...string) func(*testing.T, *lab.Host) {
		args := append([]string{"s_server", "-accept", "8432", "-cert", cert, "-key", key, "-quiet"}, extraArgs...)
		return chainSetups(withAddress(f.bed.Addr("n1")), withServer(apiAddr(f.bed, "n1"), "openssl", args...))
	}
	want := []string{apiAddr(f.bed, "n1") + " could not prove that it belongs to the token's cluster",
		"man-in-the-middle attack", "nothing was sent"}
	checkRejected(t, f.bed, "x1", []badInputCase{
		{name: "self-signed", args: f.joinArgs(f.main.Data.Token), setup: impersonate(cert, key), want: want},
		{name: "from another cluster", args: f.joinArgs(f.main.Data.Token),
			setup: impersonate(bundle, bundle, "-cert_chain", bundle), want: want},
	}, etcdSnapshotter(f.etcd))
}

func (f *joinFixture) testBadCommandsOnNodes(t *testing.T) {
	etcdState := etcdSnapshotter(f.etcd)
	n1 := []string{"init", "--no-service", "--yes", "--name", "n1", "--address", f.bed.Addr("n1")}
	checkRejected(t, f.bed, "n1", []badInputCase{
		{name: "init of another cluster", args: append(slices.Clone(n1), "--cluster", "shop"),
			want: []string{`already node "n1" of cluster "main" (` + f.main.ClusterID, "pgha status", "pgha reset"}},
		{name: "join on a node", args: []string{"join", "--no-service", "--yes", f.other.Data.Token},
			want: []string{`already node "n1" of cluster "main"`, "pgha reset"}},
		{name: "run beside the daemon", args: []string{"run"}, want: []string{"pgha is already running on this host (pid ", "pgha status"}},
		{name: "token that lives too short", args: []string{"token", "create", "--ttl", "1s"},
			want: []string{"a token's lifetime must be 1m0s to 168h0m0s, not 1s"}},
		{name: "token that lives too long", args: []string{"token", "create", "--ttl", "1000h"}, want: []string{"not 1000h0m0s"}},
		{name: "token that lives never", args: []string{"token", "create", "--ttl", "0s"}, want: []string{"--ttl"}},
		{name: "token with too many uses", args: []string{"token", "create", "--uses", "99"}, want: []string{"1 to 20 uses, not 99"}},
		{name: "token without a use", args: []string{"token", "create", "--uses", "0"}, want: []string{"--uses"}},
		{name: "token for a bad name", args: []string{"token", "create", "--name", "1y"}, want: []string{`"1y" is not allowed`}},
		{name: "token for one, used by many", args: []string{"token", "create", "--name", "y", "--uses", "2"},
			want: []string{"a single node (y) cannot have 2 uses"}},
		{name: "revoke of nothing", args: []string{"token", "revoke", "0123"}, want: []string{`no token "0123"`, "pgha token list"}},
		{name: "revoke of a path", args: []string{"token", "revoke", "../members/w1"}, want: []string{"no token"}},
		{name: "psql on nobody", args: []string{"psql", "--node", "n7"},
			want: []string{`"n7" is not a data node of this cluster: use one of n1`}},
		{name: "psql on the witness", args: []string{"psql", "--node=w1"}, want: []string{`"w1" is not a data node`}},
		{name: "logs of nothing", args: []string{"logs", "mysql"}, want: []string{`no component "mysql"`}},
		{name: "tokens without root", args: []string{"token", "list"}, user: "nobody", want: []string{"this needs root: run it with sudo"}},
		{name: "reset with nobody to ask", args: []string{"reset"}, want: []string{"--yes", "nothing was changed"}},
	}, etcdState)
	checkRejected(t, f.bed, "w1", []badInputCase{
		{name: "join as something else", args: []string{"join", "--no-service", "--yes", f.main.Data.Token},
			want: []string{`already node "w1" of cluster "main"`}},
		{name: "init on a witness", args: []string{"init", "--no-service", "--yes"}, want: []string{`already node "w1"`}},
		{name: "psql on a witness", args: []string{"psql"}, want: []string{"a witness holds no key to the data", "data node"}},
	}, etcdState)
	t.Run("the same again", func(t *testing.T) {
		for host, args := range map[string][]string{"n1": n1, "w1": {"join", "--witness", "--no-service", "--yes", f.main.Witness.Token}} {
			out, stderr, code := runPghaAs(t, f.bed.Host(host), "root", append(slices.Clone(args), "--json")...)
			if code != 0 || !strings.Contains(out, `"changed": false`) || !strings.Contains(out, f.main.ClusterID) {
				t.Errorf("%s on %s: exit status %d, %s%s", args[0], host, code, out, stderr)
			}
		}
	})
	t.Run("status without root", func(t *testing.T) {
		out, _, code := runPghaAs(t, f.bed.Host("n1"), "nobody", "status")
		if code != 3 || !strings.Contains(out, "sudo pgha status") {
			t.Errorf("exit status %d, %q", code, out)
		}
	})
}

// testBadFiles starts a node with invalid, missing or foreign files.
func (f *joinFixture) testBadFiles(t *testing.T) {
	f.stopOther(t)
	const config, state, pki = "/etc/pgha/pgha.yml", "/var/lib/pgha/state.json", "/var/lib/pgha/pki"
	run := []string{"run"}
	addr := "address: " + f.bed.Addr("o1")
	foreign := func(t *testing.T, h *lab.Host) {
		t.Helper()
		withoutPath(pki)(t, h)
		f.copyTree(t, "n1", h, pki)
	}
	lost := func(path string) func(*testing.T, *lab.Host) {
		return func(t *testing.T, h *lab.Host) {
			t.Helper()
			withoutPath(path)(t, h)
			withoutPath("/var/lib/pgha/spare")(t, h)
		}
	}
	checkRejected(t, f.bed, "o1", []badInputCase{
		{name: "unknown key", args: run, setup: withEditedFile(config, addr, addr+"\nadress: x"),
			want: []string{config + ":", `key "adress": there is no such key`}},
		{name: "wrong type", args: run, setup: withEditedFile(config, "stats: 8404", "stats: yes"),
			want: []string{config + ":", `key "ports.stats"`, "a number from 1 to 65535"}},
		{name: "out of range", args: run, setup: withEditedFile(config, "stats: 8404", "stats: 84040"),
			want: []string{config + ":", `key "ports.stats": 84040 is out of range`}},
		{name: "port twice", args: run, setup: withEditedFile(config, "stats: 8404", "stats: 8405"),
			want: []string{config + ":", "8405 is the port of both stats and health"}},
		{name: "bad address", args: run, setup: withEditedFile(config, addr, "address: o1"),
			want: []string{config + ":", `key "address"`, "not an IP address"}},
		{name: "wrong node name", args: run, setup: withEditedFile(config, "name: o1", "name: n1"),
			want: []string{`data node "n1" of cluster "other"`, `data node "o1" of cluster "other"`, "pgha reset"}},
		{name: "wrong cluster name", args: run, setup: withEditedFile(config, "cluster: other", "cluster: main"),
			want: []string{`of cluster "main"`, `of cluster "other"`}},
		{name: "no configuration", args: run, setup: lost(config), want: []string{config + " does not exist"}},
		{name: "no state", args: run, setup: lost(state), want: []string{state + " is missing", "no spare copy"}},
		{name: "init without the state", args: []string{"init", "--no-service", "--yes", "--name", "o1", "--address", f.bed.Addr("o1")},
			setup: withoutPath(state),
			want:  []string{state + " is missing: pgha doctor --fix"}},
		{name: "CA missing", args: run, setup: lost(pki + "/ca.crt"), want: []string{pki + "/ca.crt", "no spare copy"}},
		{name: "all certificates missing", args: run, setup: lost(pki), want: []string{pki + "/ca.crt", "no spare copy"}},
		{name: "foreign certificates", args: run, setup: foreign,
			want: []string{f.main.ClusterID, f.other.ClusterID, "pgha doctor --fix"}},
	}, nil)
}

// copyTree copies a directory between hosts, preserving ownership.
func (f *joinFixture) copyTree(t *testing.T, from string, to *lab.Host, path string) {
	t.Helper()
	// Both hosts share the machine's /tmp, which holds their disks.
	staging := filepath.Join(to.Dir(), "copy-"+filepath.Base(path))
	runOnHost(t, f.bed.Host(from), "cp", "-a", path, staging)
	runOnHost(t, to, "mv", staging, path)
}

// testForeignEtcdData starts a node on another cluster's etcd data. The daemon must stay up, report the problem with both cluster
// IDs, and leave the data unchanged.
func (f *joinFixture) testForeignEtcdData(t *testing.T) {
	const dir = "/var/lib/pgha/etcd"
	o1 := f.bed.Host("o1")
	f.stopOther(t)
	t.Run("refused", func(t *testing.T) {
		withoutPath(dir)(t, o1)
		f.copyTree(t, "n1", o1, dir)
		snapshot := func() map[string]string {
			all := map[string]string{}
			snapshotTree(t, o1, dir, all, func(string) bool { return false })
			return all
		}
		before := snapshot()
		if err := f.bed.Run(timeoutCtx(t, commandTimeout), "o1"); err != nil {
			t.Fatal(err)
		}
		namesBothClusters := func(s string) bool {
			return strings.Contains(s, f.main.ClusterID) && strings.Contains(s, f.other.ClusterID)
		}
		_, err := f.bed.WaitStatus(timeoutCtx(t, commandTimeout), "o1", "the refusal of the data", func(s api.Status) bool {
			return namesBothClusters(strings.Join(s.Problems, "\n"))
		})
		if err != nil {
			t.Fatal(err)
		}
		out, _, code := runPghaAs(t, o1, "", "status")
		if code != 3 || !namesBothClusters(out) || !strings.Contains(out, "move the directory aside") {
			t.Errorf("exit status %d; status does not say whose data this is:\n%s", code, out)
		}
		if err := f.bed.Signal("o1", syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(before, snapshot()); diff != "" {
			t.Errorf("the data was changed (-before +after):\n%s", diff)
		}
	})
	if err := f.bed.Run(timeoutCtx(t, commandTimeout), "o1"); err != nil {
		t.Fatal(err)
	}
	f.otherStopped = false
	_, err := f.bed.WaitStatus(timeoutCtx(t, commandTimeout), "o1",
		"the node to serve again on its own data", func(s api.Status) bool { return s.Leader == "o1" })
	if err != nil {
		t.Fatal(err)
	}
}

// testUnreachableCluster joins a cluster whose daemon is stopped, and again with its host powered off. The join must fail without
// hanging and name the address that it tried.
func (f *joinFixture) testUnreachableCluster(t *testing.T) {
	args := f.joinArgs(f.other.Data.Token)
	want := []string{"no member of the cluster can be reached", apiAddr(f.bed, "o1")}
	f.stopOther(t)
	checkRejected(t, f.bed, "x1", []badInputCase{{name: "port closed", args: args, want: append(want, "refused")}}, nil)
	if err := f.bed.PowerOff("o1"); err != nil {
		t.Fatal(err)
	}
	checkRejected(t, f.bed, "x1", []badInputCase{{name: "host off", args: args, want: append(want, "timeout")}}, nil)
}
