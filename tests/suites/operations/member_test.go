//go:build full

package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestMember covers listing, removing and replacing members, and leaving a cluster.
func TestMember(t *testing.T) {
	r := sharedRig(t)
	r.Setup(t, func(t *testing.T) { clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "spare")) })
	r.Step(t, "refusals", r.testRejectedMemberChanges)
	r.Step(t, "ghosts", r.testOrphanedEtcdMember)
	r.Step(t, "a dead data node is replaced", r.testReplaceDataNode)
	r.Step(t, "the primary is removed", r.testRemovePrimary)
	r.Step(t, "a host that was wiped joins again", r.testRejoinWipedWitness)
}

func (r *testRig) testRejectedMemberChanges(t *testing.T, w *testbed.Writer) {
	formerCount := len(r.members(t, "n1").Former)
	const evenVotersMsg = "2 votes would remain"
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n9"}, `there is no node "n9"`, "n1, n2, witness")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n1"}, "n1 is this node", "pgha leave")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "witness"}, evenVotersMsg, "pgha member replace", "--allow-even")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n2"}, evenVotersMsg)
	r.MustFail(t, "n1", []string{"member", "remove", "--allow-even", "n2"}, "no terminal")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes"}, "needs one node's NAME")
	r.MustFail(t, "n2", []string{"leave", "--yes"}, "this node cannot leave", evenVotersMsg)
	r.MustFail(t, "witness", []string{"leave", "--yes"}, evenVotersMsg)
	r.MustFail(t, "n1", []string{"member", "replace", "n2"}, "n2 cannot be replaced: it is still running")
	r.MustFail(t, "n1", []string{"member", "replace", "--witness", "n2"}, "n2 is a data node")
	r.MustFail(t, "witness", []string{"member", "remove", "--yes", "n2"}, "run it on n1 or n2")
	r.MustFail(t, "n1", []string{"token", "create", "--replaces", "n2"}, "not defined")
	var l api.MemberList
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "all members to answer", func() error {
		l = r.members(t, "n1")
		for _, m := range l.Members {
			if m.State != "member" { // a busy member may time out
				return fmt.Errorf("%s is listed as %s", m.Name, m.State)
			}
		}
		return nil
	}))
	if len(l.Members) != 3 || len(l.Ghosts) != 0 || len(l.Former) != formerCount {
		t.Errorf("refusals have left %+v", l)
	}
	for _, m := range l.Members {
		if m.Etcd != "voter" || m.Address != r.Addr(m.Name) || m.EtcdID == "" || m.Since.IsZero() || m.Version == "" {
			t.Errorf("listed as %+v", m)
		}
	}
	r.RequireNoClientErrors(t, w)
}

func (r *testRig) members(t *testing.T, host string) api.MemberList {
	t.Helper()
	var l api.MemberList
	if err := json.Unmarshal([]byte(r.MustRun(t, host, "member", "list", "--json")), &l); err != nil {
		t.Fatal(err)
	}
	return l
}

// testOrphanedEtcdMember adds a voter that belongs to no node directly in etcd, then removes it with pgha.
func (r *testRig) testOrphanedEtcdMember(t *testing.T, w *testbed.Writer) {
	c := r.EtcdClient(t, "n1")
	err := testbed.Until(timeoutCtx(t, waitTimeout), "etcd to take a fourth voter", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := c.MemberAdd(ctx, []string{"https://10.99.99.99:2380"})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	l := r.members(t, "n2")
	if len(l.Ghosts) != 1 || !strings.Contains(l.Ghosts[0].What, "https://10.99.99.99:2380") {
		t.Fatalf("ghosts: %+v", l.Ghosts)
	}
	text := r.MustRun(t, "n2", "member", "list")
	if !strings.Contains(text, l.Ghosts[0].What+"\n  -> "+l.Ghosts[0].Mend) {
		t.Errorf("pgha member list prints %s", text)
	}
	words := strings.Fields(l.Ghosts[0].Mend)
	r.MustRun(t, "n2", "member", "remove", "--yes", words[len(words)-1])
	if l = r.members(t, "n1"); len(l.Ghosts) != 0 || len(l.Members) != 3 {
		t.Errorf("afterwards: %+v", l)
	}

	r.RequireNoClientErrors(t, w)
}

// testReplaceDataNode replaces a lost replica with a new host of the same name, after which the old host returns. Then the new
// host leaves and the old one rejoins.
func (r *testRig) testReplaceDataNode(t *testing.T, w *testbed.Writer) {
	formerCount := len(r.members(t, "n1").Former)
	if s := r.AwaitHealthy(t); s.Leader != "n1" { // an earlier test moved the primary
		r.MustRun(t, "n1", "switchover", "n1")
	}
	if err := r.PowerOff("n2"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the loss of n2 to be seen", func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[1].Reachable })
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n2"}, "pgha member replace")
	plainToken := r.JoinToken(t, "n1", "token", "create", "--json")
	r.awaitJoinRejected(t, plainToken, "etcd accepts no new members while it cannot reach n2", "pgha member replace n2")
	token := r.JoinToken(t, "n1", "member", "replace", "--json", "n2")
	start := time.Now()
	r.MustJoin(t, "spare", token, "--name", "n2")
	s := r.AwaitStatus(t, "n1", "the new n2 to be in sync", func(s api.Status) bool { return s.Health == api.Healthy })
	t.Logf("the cluster is healthy %s after pgha join", time.Since(start).Round(time.Second))
	if len(s.Members) != 3 || s.Members[1].Name != "n2" || s.Members[1].Addr != r.Host("spare").Addr() || s.Members[1].Etcd != "voter" {
		t.Errorf("members: %s", testbed.FormatMembers(s))
	}
	r.awaitHBARulesRemoved(t, r.Addr("n2"))
	l := r.members(t, "n1")
	replaced := func(f cluster.FormerMember) bool {
		return f.Addr.String() == r.Addr("n2") && strings.Contains(f.Why, "took its place")
	}
	if len(l.Members) != 3 || len(l.Ghosts) != 0 || len(l.Former) != formerCount+1 || !slices.ContainsFunc(l.Former, replaced) {
		t.Errorf("listed: %+v", l)
	}
	if err := r.PowerOn(timeoutCtx(t, waitTimeout), "n2"); err != nil {
		t.Fatal(err)
	}
	r.AwaitRemoved(t, "n2", "by root@n1", "n2 at "+r.Addr("spare")+" took its place")
	r.MustFail(t, "n2", []string{"leave", "--yes"}, "was removed", "pgha reset")
	r.MustRun(t, "n2", "reset", "--yes")

	start = time.Now()
	r.MustRun(t, "spare", "leave", "--yes", "--allow-even")
	r.MustFail(t, "spare", []string{"leave", "--yes"}, "not a node")
	r.awaitSlotDropped(t, "n2")
	t.Logf("its slot is gone %s after the beginning of pgha leave", time.Since(start).Round(100*time.Millisecond))
	r.MustJoin(t, "n2", plainToken) // the rejected join did not consume the token
	if l := r.members(t, "n1"); len(l.Former) != formerCount+2 {
		t.Errorf("want %d former members, got %+v", formerCount+2, l.Former)
	}
}

// awaitJoinRejected waits until the join check for a new host fails with an error that contains words.
func (r *testRig) awaitJoinRejected(t *testing.T, token string, words ...string) {
	t.Helper()
	tok, err := cluster.ParseToken(token)
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.Default()
	cfg.Name, cfg.Address = "n3", r.Host("spare").Addr()
	j := install.NewJoiner(config.Paths{Lib: t.TempDir()}, cfg, tok, nil)
	err = testbed.Until(timeoutCtx(t, waitTimeout), "a join to be refused", func() error {
		err := cluster.CheckJoin(timeoutCtx(t, waitTimeout), tok, j.PreflightRequest, cluster.JoinOptions{Dial: r.Lab.Dial})
		for _, word := range words {
			if err == nil || !strings.Contains(err.Error(), word) {
				return fmt.Errorf("the answer is %w, without %q", err, word)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// awaitHBARulesRemoved waits until the primary has no pg_hba.conf rule for addr.
func (r *testRig) awaitHBARulesRemoved(t *testing.T, addr string) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, waitTimeout), "PostgreSQL to refuse "+addr, func() error {
		out := r.MustRun(t, "n1", "psql", "-X", "-A", "-t", "-c", "SELECT count(*) FROM pg_hba_file_rules WHERE address = '"+addr+"'")
		if strings.TrimSpace(out) != "0" {
			return fmt.Errorf("there are %s rules", out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func (r *testRig) awaitSlotDropped(t *testing.T, name string) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, waitTimeout), "the slot of "+name+" to be dropped", func() error {
		out := r.MustRun(t, "n1", "psql", "-X", "-A", "-t", "-c", "SELECT slot_name FROM pg_replication_slots")
		if strings.Contains(out, name) {
			return fmt.Errorf("there is %q", out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// testRemovePrimary removes the running primary and joins it again.
func (r *testRig) testRemovePrimary(t *testing.T, w *testbed.Writer) {
	primary := r.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(primary)
	r.MustFail(t, next, []string{"member", "remove", "--yes", primary}, "2 votes would remain")
	r.MustRun(t, next, "member", "remove", "--yes", "--allow-even", primary)
	r.AwaitStatus(t, next, "the removed primary to be gone, and "+next+" to lead",
		func(s api.Status) bool { return len(s.Members) == 2 && s.Leader == next })
	r.AwaitCommit(t, w)
	r.AwaitRemoved(t, primary, "by root@"+next, "it was removed")
	r.MustRun(t, primary, "reset", "--yes")
	r.MustJoin(t, primary, r.JoinToken(t, next, "token", "create", "--json"))
}

// testRejoinWipedWitness wipes the witness and rejoins it with the same name and address.
func (r *testRig) testRejoinWipedWitness(t *testing.T, w *testbed.Writer) {
	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	if err := r.Host("witness").PowerOn(timeoutCtx(t, waitTimeout)); err != nil {
		t.Fatal(err)
	}
	r.MustRun(t, "witness", "reset", "--yes", "--force") // the cluster is not notified
	r.AwaitStatus(t, "n1", "the loss of the witness to be seen",
		func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[2].Reachable })
	r.MustJoin(t, "witness", r.JoinToken(t, "n1", "member", "replace", "--witness", "--json", "witness"), "--witness")
	for _, m := range r.members(t, "n2").Members {
		if m.Name == "witness" && m.Address != r.Addr("witness") {
			t.Errorf("listed as %+v", m)
		}
	}
	r.AwaitStatus(t, "n1", "the witness to vote", func(s api.Status) bool { return s.Health == api.Healthy })
	r.RequireNoClientErrors(t, w)
}
