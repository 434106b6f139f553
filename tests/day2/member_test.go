//go:build full

package day2

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/tests/clustertest"
)

// TestMember is what an operator does about the nodes of a cluster: it lists,
// removes and replaces them, and has them leave.
func TestMember(t *testing.T) {
	r := three(t)
	r.Setup(t, func(t *testing.T) { clustertest.Must(t, r.AddHosts(within(t, wait), "spare")) })
	r.Step(t, "refusals", r.memberRefusals)
	r.Step(t, "ghosts", r.memberGhosts)
	r.Step(t, "a dead data node is replaced", r.memberReplaced)
	r.Step(t, "a dead witness is replaced", r.memberWitnessReplaced)
	r.Step(t, "the primary is removed", r.memberPrimaryRemoved)
	r.Step(t, "a host that was wiped joins again", r.memberWiped)
}

func (r *rig) memberRefusals(t *testing.T, w *testbed.Writer) {
	former := len(r.members(t, "n1").Former)
	const even = "2 voters would remain"
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n9"}, `there is no node "n9"`, "n1, n2, witness")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n1"}, "n1 is this node", "pgha leave")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "witness"}, even, "pgha member replace", "--allow-even")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n2"}, even)
	r.MustFail(t, "n1", []string{"member", "remove", "--allow-even", "n2"}, "no terminal")
	r.MustFail(t, "n1", []string{"member", "remove", "--yes"}, "needs one node's NAME")
	r.MustFail(t, "n2", []string{"leave", "--yes"}, "this node cannot leave", even)
	r.MustFail(t, "witness", []string{"leave", "--yes"}, even)
	r.MustFail(t, "n1", []string{"member", "replace", "n2"}, "n2 cannot be replaced: it answers")
	r.MustFail(t, "n1", []string{"member", "replace", "--witness", "n2"}, "n2 is a data node")
	r.MustFail(t, "witness", []string{"member", "remove", "--yes", "n2"}, "run it on n1 or n2")
	r.MustFail(t, "n1", []string{"token", "create", "--replaces", "n2"}, "not defined")
	var l api.MemberList
	clustertest.Must(t, testbed.Until(within(t, wait), "all members to answer", func() error {
		l = r.members(t, "n1")
		for _, m := range l.Members {
			if m.State != "member" { // or too busy to answer in time
				return fmt.Errorf("%s is listed as %s", m.Name, m.State)
			}
		}
		return nil
	}))
	if len(l.Members) != 3 || len(l.Ghosts) != 0 || len(l.Former) != former {
		t.Errorf("refusals have left %+v", l)
	}
	for _, m := range l.Members {
		if m.Etcd != "voter" || m.Address != r.Addr(m.Name) || m.EtcdID == "" || m.Since.IsZero() || m.Version == "" {
			t.Errorf("listed as %+v", m)
		}
	}
	r.RequireNoClientErrors(t, w)
}

func (r *rig) members(t *testing.T, host string) api.MemberList {
	t.Helper()
	var l api.MemberList
	if err := json.Unmarshal([]byte(r.MustRun(t, host, "member", "list", "--json")), &l); err != nil {
		t.Fatal(err)
	}
	return l
}

// memberGhosts adds a voter of nobody behind pgha's back.
func (r *rig) memberGhosts(t *testing.T, w *testbed.Writer) {
	c := r.EtcdClient(t, "n1")
	err := testbed.Until(within(t, wait), "etcd to take a fourth voter", func() error {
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

// memberReplaced loses the replica's VM. A new one, of the same name, takes its
// place; the old one comes back. Then the new one leaves, and the old one joins.
func (r *rig) memberReplaced(t *testing.T, w *testbed.Writer) {
	former := len(r.members(t, "n1").Former)
	if s := r.AwaitHealthy(t); s.Leader != "n1" { // another test has left it so
		r.MustRun(t, "n1", "switchover", "n1")
	}
	if err := r.PowerOff("n2"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the loss of n2 to be seen", func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[1].Reachable })
	r.MustFail(t, "n1", []string{"member", "remove", "--yes", "n2"}, "pgha member replace")
	ordinary := r.JoinToken(t, "n1", "token", "create", "--json")
	r.noneJoins(t, ordinary, "etcd takes nobody in while it lacks n2", "pgha member replace n2")
	token := r.JoinToken(t, "n1", "member", "replace", "--json", "n2")
	began := time.Now()
	r.MustJoin(t, "spare", token, "--name", "n2")
	s := r.AwaitStatus(t, "n1", "the new n2 to be in sync", func(s api.Status) bool { return s.Health == api.Healthy })
	t.Logf("the cluster is healthy %s after pgha join", time.Since(began).Round(time.Second))
	if len(s.Members) != 3 || s.Members[1].Name != "n2" || s.Members[1].Addr != r.Host("spare").Addr() || s.Members[1].Etcd != "voter" {
		t.Errorf("members: %s", testbed.FormatMembers(s))
	}
	r.goneFrom(t, r.Addr("n2"))
	l := r.members(t, "n1")
	replaced := func(f cluster.FormerMember) bool {
		return f.Addr.String() == r.Addr("n2") && strings.Contains(f.Why, "took its place")
	}
	if len(l.Members) != 3 || len(l.Ghosts) != 0 || len(l.Former) != former+1 || !slices.ContainsFunc(l.Former, replaced) {
		t.Errorf("listed: %+v", l)
	}
	if err := r.PowerOn(within(t, wait), "n2"); err != nil {
		t.Fatal(err)
	}
	r.AwaitRemoved(t, "n2", "by root@n1", "n2 at "+r.Addr("spare")+" took its place")
	r.MustFail(t, "n2", []string{"leave", "--yes"}, "was removed", "pgha reset")
	r.MustRun(t, "n2", "reset", "--yes")

	began = time.Now()
	r.MustRun(t, "spare", "leave", "--yes", "--allow-even")
	r.MustFail(t, "spare", []string{"leave", "--yes"}, "not a node")
	r.slotGone(t, "n2")
	t.Logf("its slot is gone %s after the beginning of pgha leave", time.Since(began).Round(100*time.Millisecond))
	r.MustJoin(t, "n2", ordinary) // the refusal has not used it up
	if l := r.members(t, "n1"); len(l.Former) != former+2 {
		t.Errorf("want %d former members, got %+v", former+2, l.Former)
	}
}

// noneJoins waits until pgha join is refused with these words on a host that is no node.
func (r *rig) noneJoins(t *testing.T, token string, words ...string) {
	t.Helper()
	tok, err := cluster.ParseToken(token)
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.Default()
	cfg.Name, cfg.Address = "n3", r.Host("spare").Addr()
	j := install.NewJoiner(config.Paths{Lib: t.TempDir()}, cfg, tok, nil)
	err = testbed.Until(within(t, wait), "a join to be refused", func() error {
		err := cluster.CheckJoin(within(t, wait), tok, j.PreflightRequest, cluster.JoinOptions{Dial: r.Lab.Dial})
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

// goneFrom checks that PostgreSQL on n1 lets nobody in from an address.
func (r *rig) goneFrom(t *testing.T, addr string) {
	t.Helper()
	err := testbed.Until(within(t, wait), "PostgreSQL to refuse "+addr, func() error {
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

func (r *rig) slotGone(t *testing.T, name string) {
	t.Helper()
	err := testbed.Until(within(t, wait), "the slot of "+name+" to be dropped", func() error {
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

// memberWitnessReplaced loses the witness; a new host takes its place under its
// name. That one is removed while it runs, and the old one joins again.
func (r *rig) memberWitnessReplaced(t *testing.T, w *testbed.Writer) {
	former := len(r.members(t, "n1").Former)
	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the loss of the witness to be seen", func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[2].Reachable })
	token := r.JoinToken(t, "n2", "member", "replace", "--json", "witness")
	parsed, err := cluster.ParseToken(token)
	if err != nil || parsed.Role != cluster.RoleWitness {
		t.Errorf("the token is for a %s node, %v", parsed.Role, err)
	}
	// The old one is back before the new one has joined.
	if err := r.PowerOn(within(t, wait), "witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the witness to be back", func(s api.Status) bool { return s.Health == api.Healthy })
	r.MustFail(t, "spare", []string{"join", "--witness", "--no-service", "--yes", "--name", "w2", "--address", r.Addr("spare"), token}, "witness cannot be replaced: it answers")
	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "n1", "the loss of the witness to be seen again", func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[2].Reachable })
	r.MustJoin(t, "spare", token, "--witness", "--name", "w2")
	r.AwaitStatus(t, "n1", "the new witness to vote", func(s api.Status) bool { return s.Health == api.Healthy })

	if err := r.PowerOn(within(t, wait), "witness"); err != nil {
		t.Fatal(err)
	}
	r.AwaitRemoved(t, "witness", "by root@n2", "w2 at "+r.Addr("spare")+" took its place")
	r.MustRun(t, "witness", "reset", "--yes")

	r.MustRun(t, "n1", "member", "remove", "--yes", "--allow-even", "w2")
	r.AwaitRemoved(t, "spare", "by root@n1", "it was removed")
	r.MustRun(t, "spare", "reset", "--yes")
	if l := r.members(t, "n2"); len(l.Members) != 2 || len(l.Ghosts) != 0 || len(l.Former) != former+2 {
		t.Errorf("listed: %+v", l)
	}
	r.MustJoin(t, "witness", r.JoinToken(t, "n1", "token", "create", "--witness", "--json"), "--witness")
	r.AwaitStatus(t, "n1", "the witness to vote", func(s api.Status) bool { return s.Health == api.Healthy })
	r.RequireNoClientErrors(t, w)
}

// memberPrimaryRemoved removes the primary while it runs, and takes it in again.
func (r *rig) memberPrimaryRemoved(t *testing.T, w *testbed.Writer) {
	primary := r.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(primary)
	r.MustFail(t, next, []string{"member", "remove", "--yes", primary}, "2 voters would remain")
	r.MustRun(t, next, "member", "remove", "--yes", "--allow-even", primary)
	r.AwaitStatus(t, next, "the removed primary to be gone, and "+next+" to lead", func(s api.Status) bool { return len(s.Members) == 2 && s.Leader == next })
	r.AwaitCommit(t, w)
	r.AwaitRemoved(t, primary, "by root@"+next, "it was removed")
	r.MustRun(t, primary, "reset", "--yes")
	r.MustJoin(t, primary, r.JoinToken(t, next, "token", "create", "--json"))
}

// memberWiped loses what is on the witness's disk: it joins again under its name
// and address.
func (r *rig) memberWiped(t *testing.T, w *testbed.Writer) {
	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	if err := r.Host("witness").PowerOn(within(t, wait)); err != nil {
		t.Fatal(err)
	}
	r.MustRun(t, "witness", "reset", "--yes", "--force") // nobody is told
	r.AwaitStatus(t, "n1", "the loss of the witness to be seen", func(s api.Status) bool { return len(s.Members) == 3 && !s.Members[2].Reachable })
	r.MustJoin(t, "witness", r.JoinToken(t, "n1", "member", "replace", "--witness", "--json", "witness"), "--witness")
	for _, m := range r.members(t, "n2").Members {
		if m.Name == "witness" && m.Address != r.Addr("witness") {
			t.Errorf("listed as %+v", m)
		}
	}
	r.AwaitStatus(t, "n1", "the witness to vote", func(s api.Status) bool { return s.Health == api.Healthy })
	r.RequireNoClientErrors(t, w)
}
