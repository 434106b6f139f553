//go:build full && extended

package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"pgha/api"
	"pgha/tests/kit/pgserver"
)

func checkResetRefused(e testEnv) {
	e.mustFail("spare", []string{"this host is not a node"}, "reset", "--yes")
	e.mustFail("n1", []string{"there is no terminal to ask on", "--yes", "nothing was changed"}, "reset")
	// n2 is the primary. While n1 is down, neither n2 nor the witness may leave.
	e.must(e.bed.PowerOff("n1"))
	e.awaitStatus("n2", "the loss of n1 to be seen", func(s api.Status) bool { return !findMember(s, "n1").Reachable })
	want := []string{"this node cannot leave", "only 2 of 3 votes are present", "lose its quorum", "bring back the missing nodes", "--force"}
	e.mustFail("witness", want, "reset", "--yes")
	e.mustFail("n2", want, "reset", "--yes")
	for _, host := range []string{"n2", "witness"} {
		s := e.awaitStatus(host, "a primary", func(s api.Status) bool { return s.Leader != "" }) // a request to it may time out
		if got := memberNames(s); got != "n1 n2 witness" || s.Leader != "n2" {
			e.t.Errorf("a refused reset has changed the cluster: %q, primary %q", got, s.Leader)
		}
		if dirs := e.glob(host, "/var/lib/pgha/reset-*"); len(dirs) > 0 {
			e.t.Errorf("a refused reset has moved files to %v", dirs)
		}
	}
	e.must(e.bed.PowerOn(e.waitCtx(), "n1"))
	e.awaitHealthy("n2")
}

// reset runs pgha reset and checks that no trace of the node remains on the host or, as seen by peer, in the cluster.
func (e testEnv) reset(host, peer string, extraArgs ...string) {
	e.t.Helper()
	h := e.bed.Host(host)
	var r struct {
		Node, Cluster string
		MovedTo       string `json:"moved_to"`
	}
	e.decodeJSON(e.mustRun(host, append([]string{"reset", "--yes", "--json"}, extraArgs...)...), &r)
	if r.Node != host || r.Cluster != "main" || !strings.HasPrefix(r.MovedTo, "/var/lib/pgha/reset-") {
		e.t.Errorf("pgha reset says %+v", r)
	}
	e.awaitDaemonExit(host)
	e.checkNoProcesses(host)
	if leftover := e.nftTables(host); leftover != "" {
		e.t.Errorf("pgha reset has left of the firewall: %q", leftover)
	}
	if leftover := e.glob(host, "/var/lib/pgha/*"); len(leftover) != len(e.glob(host, "/var/lib/pgha/reset-*")) {
		e.t.Errorf("pgha reset has left %v", leftover)
	}
	if leftover := append(e.glob(host, "/etc/pgha/*"), e.glob(host, "/run/pgha/*")...); len(leftover) > 0 {
		e.t.Errorf("pgha reset has left %v", leftover)
	}
	certPath := "/pki/node.pem"
	if host == "witness" {
		certPath = "/pki/witness.pem"
	}
	for _, path := range []string{"/state.json", "/pgha.yml", certPath} {
		if len(e.glob(host, r.MovedTo+path)) != 1 {
			e.t.Errorf("pgha reset has not kept %s%s of %s", r.MovedTo, path, h.Name())
		}
	}
	e.mustFail(host, []string{"not a node"}, "reset", "--yes")
	p := e.run(host, "status")
	if p.code != 3 {
		e.t.Errorf("pgha status after a reset: exit status %d, want 3", p.code)
	}
	e.checkContains(p.stdout, "this host is not a node")
	if len(extraArgs) > 0 {
		return // with --force the cluster may not have been notified
	}
	s := e.awaitStatus(peer, host+" to be gone", func(s api.Status) bool { return findMember(s, host).Name == "" })
	if s.Conditions.Has(api.CodeEtcdOrphanMember) {
		e.t.Errorf("%s has left something in etcd: %v", host, s.ToDo)
	}
}

func checkResetWitness(e testEnv) {
	c := e.etcdClient("n2")
	w := e.startWriter(1<<43, "n1", "n2")
	e.reset("witness", "n2")
	if got := e.etcdMembers(c); got != "n1 n2" {
		e.t.Errorf("after the reset of the witness etcd has %q", got)
	}
	e.awaitStatusOutput("n2", 1, "DEGRADED: 2 of 3 hosts are set up", "pgha token create --witness")
	e.join("witness", e.createToken("n2", "--witness"), "--witness")
	e.awaitHealthy("n1")
	if got := e.etcdMembers(c); got != "n1 n2 witness" {
		e.t.Errorf("after the witness's return etcd has %q", got)
	}
	e.checkNoFailedWrites("n2", w, "the witness left and came back")
}

// checkResetPrimary resets the primary, n2: the replica takes over first.
func checkResetPrimary(e testEnv) {
	before := e.awaitHealthy("n1")
	w := e.startWriter(1<<44, "n1")
	e.reset("n2", "n1")
	if kept := e.glob("n2", "/var/lib/pgha/reset-*/postgres/"+pgserver.Major()+"/data/PG_VERSION"); len(kept) != 1 {
		e.t.Errorf("the data of the reset primary was not kept: %v", kept)
	}
	e.awaitCommit(w)
	s := e.awaitStatus("n1", "n1 to be the primary", func(s api.Status) bool { return s.Leader == "n1" })
	if got, want := findMember(s, "n1").Timeline, findMember(before, "n2").Timeline+1; got != want {
		e.t.Errorf("the primary is on timeline %d, want %d", got, want)
	}
	if got := e.etcdMembers(e.etcdClient("n1")); got != "n1 witness" {
		e.t.Errorf("after the reset of n2 etcd has %q", got)
	}
	e.until("the slot of the node that has left to be dropped", func() error {
		if got := e.query("n1", "SELECT slot_name FROM pg_replication_slots"); got != "" {
			return fmt.Errorf("there is %q", got)
		}
		return nil
	})
	e.rejoin("n2", "n1")
	e.checkNoLostCommits("n1", w)
}

// rejoin joins a reset data node again under its old name.
func (e testEnv) rejoin(host, primary string) {
	e.t.Helper()
	e.join(host, e.createToken(primary))
	e.awaitHealthy(host)
	s := e.awaitHealthy(primary)
	if s.Leader != primary || memberNames(s) != "n1 n2 witness" {
		e.t.Errorf("after the return of %s: primary %q, members %q", host, s.Leader, memberNames(s))
	}
	if got := e.etcdMembers(e.etcdClient(primary)); got != "n1 n2 witness" {
		e.t.Errorf("after the return of %s etcd has %q", host, got)
	}
}

// checkResetVoter resets one of two voters, the etcd leader. The other must keep quorum.
func checkResetVoter(e testEnv) {
	w := e.startWriter(1<<46, "n1")
	e.reset("witness", "n1")
	e.awaitStatus("n1", "n2 to lead etcd", func(s api.Status) bool {
		return findMember(s, "n2").EtcdLeader && findMember(s, "n2").Reachable
	})
	e.reset("n2", "n1")
	if got := e.etcdMembers(e.etcdClient("n1")); got != "n1" {
		e.t.Errorf("after the reset of the witness and n2 etcd has %q", got)
	}
	e.awaitCommit(w)
	e.join("n2", e.createToken("n1"))
	checkTwoNodeStatus(e, "n1")
	e.join("witness", e.createToken("n1", "--witness"), "--witness")
	e.awaitHealthy("n1")
	if got := e.etcdMembers(e.etcdClient("n1")); got != "n1 n2 witness" {
		e.t.Errorf("after the return of n2 and the witness etcd has %q", got)
	}
	e.checkNoLostCommits("n1", w)
}

// checkRemovedFromEtcd removes the witness directly in etcd, bypassing pgha.
func checkRemovedFromEtcd(e testEnv) {
	c := e.etcdClient("n1")
	r, err := c.MemberList(e.waitCtx())
	e.must(err)
	for _, m := range r.Members {
		if m.Name == "witness" {
			// etcd refuses until all members have been connected for several seconds.
			e.until("etcd to remove the witness", func() error {
				ctx, cancel := context.WithTimeout(e.t.Context(), 10*time.Second) // etcd hangs without a leader
				defer cancel()
				_, err := c.MemberRemove(ctx, m.ID)
				if errors.Is(err, rpctypes.ErrMemberNotFound) {
					return nil
				}
				return err
			})
		}
	}
	pid := e.daemons("witness")[0].PID
	awaitRemovalReported := func(host string, code int) {
		e.t.Helper()
		e.until(host+"'s status to say that the witness was removed", func() error {
			p := e.run(host, "status")
			if p.code != code || !strings.Contains(p.stdout, "etcd member was removed from the cluster") ||
				!strings.Contains(p.stdout, "pgha reset --force") {
				return fmt.Errorf("exit status %d: %s", p.code, p.stdout)
			}
			return nil
		})
	}
	awaitRemovalReported("witness", int(api.Unknown))
	awaitRemovalReported("n1", int(api.Degraded))
	// The daemon must not exit, which would cause a restart loop.
	if d := e.daemons("witness"); len(d) != 1 || d[0].PID != pid {
		e.t.Errorf("the witness's daemon has not stayed: %v", d)
	}
	e.must(e.bed.Kill("witness"))
	e.must(e.bed.Run(e.waitCtx(), "witness"))
	awaitRemovalReported("witness", int(api.Unknown))
	e.query("n1", "INSERT INTO t (id) VALUES (-1)", "-d", "app")

	_, remedy, _ := strings.Cut(e.run("n1", "member", "list").stdout, "-> pgha ")
	remedy, _, _ = strings.Cut(remedy, ";")
	if remedy != "member remove witness" {
		e.t.Fatalf("pgha member list says: pgha %s", remedy)
	}
	if p := e.run("n1", "member", "remove", "--yes", "witness"); p.code != 0 {
		e.t.Fatalf("exit status %d: %s", p.code, p.stdout)
	}
	// Whether the witness learns of its removal depends on how soon the peers' firewalls block it. If it does not, only --force works.
	if p := e.run("witness", "status"); strings.Contains(p.stdout, "etcd member was removed") {
		e.checkContains(p.stdout, "pgha reset --force")
	}
	e.reset("witness", "n1", "--force")
	e.join("witness", e.createToken("n1", "--witness"), "--witness")
	e.awaitHealthy("n1")
}
