//go:build full

package patroni

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// TestCluster runs two real Patroni nodes with the rendered configuration: the first bootstraps, the second joins. Each step
// depends on the previous steps.
func TestCluster(t *testing.T) {
	l := newTestEnv(t)
	m1, m2 := l.newMember(t, "node-1", "127.0.0.1"), l.newMember(t, "n2", "127.0.0.2")
	n1, n2 := l.newNode(t, m1, m1), l.newNode(t, m2, m1, m2)

	n1.testBootstrap(t)

	// Add the second node to the first node's member list before starting it.
	n1.conf.Members = n2.conf.Members
	n1.writeConfig(t)
	must.Succeed(t, n1.client(t).Reload(t.Context()))
	patch := DynamicPatch(l.view(t).Config, n1.conf)
	if diff := cmp.Diff(map[string]any{"slots": map[string]any{"n2": map[string]any{"type": "physical"}}}, patch); diff != "" {
		t.Errorf("patch for a new member (-want +got):\n%s", diff)
	}
	must.Succeed(t, n1.client(t).PatchConfig(t.Context(), patch))
	n2.writeConfig(t)
	n2.start(t)
	n2.waitRole(t, RoleReplica)
	waitStreaming(t, n1, n2)
	l.testView(t, n1, n2)
	l.testSlotOutlivesMember(t, n1, n2)
	l.testSwitchover(t, n1, n2)
	n2.testRoleSQL(t)
	for _, n := range []*node{n1, n2} {
		n.testLogClean(t)
	}
}

// waitStreaming waits until the standby streams from the leader and is its
// synchronous standby.
func waitStreaming(t *testing.T, leader, standby *node) {
	t.Helper()
	wait.ForSuccess(t, standby.conf.Name+" to stream synchronously", func(ctx context.Context) error {
		s, err := leader.client(t).Status(ctx)
		if err != nil {
			return err
		}
		for _, r := range s.Replication {
			if r.ApplicationName == standby.conf.Name && r.User == ReplicationUser && r.State == "streaming" && r.SyncState == "sync" {
				if sync := leader.env.view(t).Sync; !slices.Contains(sync.Standbys, standby.conf.Name) {
					return fmt.Errorf("the sync key says %+v", sync)
				}
				return nil
			}
		}
		return fmt.Errorf("replication is %+v", s.Replication)
	})
}

func (e *testEnv) view(t *testing.T) ClusterView {
	t.Helper()
	resp, err := e.etcd.Get(t.Context(), Prefix(testScope), clientv3.WithPrefix())
	must.Succeed(t, err)
	var kvs []KV
	for _, kv := range resp.Kvs {
		kvs = append(kvs, KV{Key: string(kv.Key), Value: kv.Value, ModRevision: kv.ModRevision, Lease: kv.Lease})
	}
	v, err := ParseView(testScope, kvs)
	must.Succeed(t, err)
	return v
}

func (e *testEnv) testView(t *testing.T, leader, standby *node) {
	t.Helper()
	var v ClusterView
	wait.ForSuccess(t, "both members' keys to be complete", func(context.Context) error {
		v = e.view(t)
		a, _ := v.Member(leader.conf.Name)
		b, _ := v.Member(standby.conf.Name)
		if a.State != "running" || b.State != "running" || a.XLogLocation == 0 ||
			b.XLogLocation == 0 || b.Timeline == 0 || len(v.Sync.Standbys) == 0 {
			return fmt.Errorf("the view is %+v", v)
		}
		return nil
	})
	a, _ := v.Member(leader.conf.Name)
	b, _ := v.Member(standby.conf.Name)
	info, err := InspectDataDir(standby.conf.DataDir)
	must.Succeed(t, err)
	if !v.Initialized || v.SystemID != info.SystemID || v.Leader != a.Name || v.LeaderLease != a.LeaseID || a.LeaseID == 0 || v.Paused ||
		a.Role != RoleLeader || b.Role != RoleReplica || v.Status.Optime == 0 || v.ModRevisions[KeyLeader] == 0 ||
		a.APIURL != "https://"+hostPort(leader.conf.Addr, leader.conf.Ports.Patroni)+"/patroni" || a.Version != e.version.String() {
		t.Errorf("the view is %+v", v)
	}
	if diff := cmp.Diff(SyncState{Leader: a.Name, Standbys: []string{b.Name}}, v.Sync); diff != "" {
		t.Errorf("sync state (-want +got):\n%s", diff)
	}
	if patch := DynamicPatch(v.Config, leader.conf); len(patch) > 0 {
		t.Errorf("a new cluster wants the patch %v", patch)
	}
}

func (n *node) slots(t *testing.T) map[string]bool {
	t.Helper()
	conn := n.connectSuperuser(t)
	defer conn.Close(context.Background()) // this method is polled
	rows, err := conn.Query(t.Context(), "SELECT slot_name::text, active FROM pg_replication_slots")
	must.Succeed(t, err)
	got := map[string]bool{}
	var name string
	var active bool
	_, err = pgx.ForEachRow(rows, []any{&name, &active}, func() error { got[name] = active; return nil })
	must.Succeed(t, err)
	return got
}

// testSlotOutlivesMember stops the standby and deletes its key, as lease expiry would.
func (e *testEnv) testSlotOutlivesMember(t *testing.T, leader, standby *node) {
	t.Helper()
	standby.stop(t)
	_, err := e.etcd.Delete(t.Context(), Prefix(testScope)+KeyMembers+standby.conf.Name)
	must.Succeed(t, err)
	// Twice, because the first iteration may have started before the deletion.
	for range 2 {
		seen := leader.loopCount(t)
		must.Succeed(t, leader.client(t).Wake(t.Context()))
		wait.ForSuccess(t, "the leader's loop", func(context.Context) error {
			if leader.loopCount(t) == seen {
				return errors.New("it has not run")
			}
			return nil
		})
	}
	if _, ok := e.view(t).Member(standby.conf.Name); ok {
		t.Fatal("the member's key is back")
	}
	if diff := cmp.Diff(map[string]bool{SlotName(standby.conf.Name): false}, leader.slots(t)); diff != "" {
		t.Errorf("slots on the leader (-want +got):\n%s", diff)
	}
	e.testSyncKeyRequiresWaitingCommits(t, leader, standby)
}

// loopCount returns the number of idle main loop iterations that Patroni has logged.
func (n *node) loopCount(t *testing.T) int {
	t.Helper()
	data, err := os.ReadFile(n.log)
	must.Succeed(t, err)
	return bytes.Count(data, []byte("INFO: no action."))
}

func (e *testEnv) testSwitchover(t *testing.T, leader, standby *node) {
	t.Helper()
	must.Succeed(t, leader.client(t).Switchover(t.Context(), leader.conf.Name, standby.conf.Name))
	standby.waitRole(t, RoleLeader)
	leader.waitRole(t, RoleReplica)
	waitStreaming(t, standby, leader)
	wait.ForSuccess(t, "the slots to follow", func(context.Context) error {
		want := map[string]bool{SlotName(leader.conf.Name): true}
		if got := standby.slots(t); !maps.Equal(got, want) {
			return fmt.Errorf("the new leader has %v", got)
		}
		// From 4.0 on, Patroni keeps the slots of all members on every node.
		if got := leader.slots(t); len(got) > 0 && e.version.Major < 4 {
			return fmt.Errorf("the new standby has %v", got)
		}
		return nil
	})
	if v := e.view(t); len(v.History) != 1 || v.History[0].Timeline != 1 || v.History[0].LSN == 0 {
		t.Errorf("history after one switchover: %+v", v.History)
	}

	// Add and remove a third node.
	conf := standby.conf
	conf.Members = append(conf.Members, Member{Name: "n3", Addr: netip.MustParseAddr("127.0.0.3"), Postgres: 1, Patroni: 1})
	patch := DynamicPatch(e.view(t).Config, conf)
	must.Succeed(t, standby.client(t).PatchConfig(t.Context(), patch))
	wait.ForSuccess(t, "the slot of n3", func(context.Context) error {
		if got := standby.slots(t); len(got) != 2 {
			return fmt.Errorf("slots are %v", got)
		}
		return nil
	})
	// pgha drops the slot itself: Patroni leaves unknown slots alone.
	must.Succeed(t, standby.client(t).PatchConfig(t.Context(), DynamicPatch(e.view(t).Config, standby.conf, "n3")))
	if slots, _ := e.view(t).Config["slots"].(map[string]any); len(slots) != 2 || slots["n3"] != nil {
		t.Errorf("the configuration still has the slots %v", slots)
	}
}

// testLogClean checks the log for errors about slots, settings and certificates.
func (n *node) testLogClean(t *testing.T) {
	t.Helper()
	data, err := os.ReadFile(n.log)
	must.Succeed(t, err)
	for line := range strings.Lines(string(data)) {
		if strings.Contains(line, "ERROR") &&
			(strings.Contains(line, "slot") || strings.Contains(line, "Invalid") || strings.Contains(line, "certificate")) {
			t.Errorf("%s logged: %s", n.conf.Name, line)
		}
	}
}
