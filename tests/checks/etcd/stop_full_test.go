//go:build full

package etcd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/embedded"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// maxStopDuration is far above a normal stop and well below etcd's own 7 s timeout.
const maxStopDuration = 5 * time.Second

// gatewayWatch opens a watch over the HTTP gateway, as Patroni does, and waits for etcd's confirmation. The channel receives the
// rest of the stream when the watch ends.
func gatewayWatch(t *testing.T, c *testCluster, url string) <-chan string {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: c.ca.Client(t, "patroni")}
	t.Cleanup(transport.CloseIdleConnections)
	resp, err := (&http.Client{Transport: transport}).Post(url+"/v3/watch", "application/json",
		strings.NewReader(`{"create_request":{"key":"Zm9v"}}`))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	body := bufio.NewReader(resp.Body)
	line, err := body.ReadString('\n')
	if err != nil || !strings.Contains(line, `"created":true`) {
		t.Fatalf("watch: %q, %v", line, err)
	}
	remainder := make(chan string, 1)
	go func() {
		rest, _ := io.ReadAll(body) // it may be cut off
		remainder <- string(rest)
	}()
	return remainder
}

// requireFastStop stops a member and checks that its client streams close with it. "Unavailable" is the only acceptable error,
// because Patroni retries no other.
func requireFastStop(t *testing.T, desc string, s *embedded.Server, watches ...<-chan string) {
	t.Helper()
	begin := time.Now()
	s.Stop()
	for _, remainder := range watches {
		if remainder == nil {
			continue
		}
		if last := <-remainder; last != "" && !strings.Contains(last, `"grpc_code":14`) {
			t.Errorf("%s: a stream has ended with %s", desc, last)
		}
	}
	took := time.Since(begin)
	t.Logf("%s: stopped in %s", desc, took)
	if took > maxStopDuration {
		t.Errorf("%s: stop took %s", desc, took)
	}
	if err := s.Err(); err != nil {
		t.Errorf("%s: Err is %v after Stop", desc, err)
	}
	if _, err := s.Status(testCtx(t)); !errors.Is(err, embedded.ErrStopped) {
		t.Errorf("%s: Status gives %v, want ErrStopped", desc, err)
	}
}

func TestStopWithOpenWatches(t *testing.T) {
	c := newCluster(t)
	all := c.startThreeVoters(t)
	watches := map[*member]<-chan string{}
	for _, m := range all[:2] {
		watches[m] = gatewayWatch(t, c, m.cfg.ClientURL)
		m.Client().Watch(context.Background(), "foo")
	}
	leader := awaitLeader(t, all)
	requireFastStop(t, "leader", leader.Server, watches[leader])
	nextLeader := awaitLeader(t, all)
	requireFastStop(t, "second, without another for quorum after it", nextLeader.Server, watches[nextLeader])
	for _, m := range all {
		if m != leader && m != nextLeader {
			requireFastStop(t, "last, without quorum", m.Server, watches[m])
		}
	}
}

func TestStopWithoutQuorum(t *testing.T) {
	c := newCluster(t)
	all := c.startThreeVoters(t)
	n1 := all[0]
	watch := gatewayWatch(t, c, n1.cfg.ClientURL)
	all[1].Stop()
	all[2].Stop()
	wait.Until(t, "n1 without a leader", func() bool { return !status(t, n1.Server).HasLeader })
	pending := make(chan error, 1)
	go func() {
		_, err := n1.Client().Put(context.Background(), "k", "v")
		pending <- err
	}()
	requireFastStop(t, "without quorum", n1.Server, watch)
	if err := <-pending; err == nil {
		t.Error("a write without quorum succeeded")
	}

	// With two of three members down, n1 never becomes ready but must still stop.
	n1.Server = start(t, n1.cfg)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := n1.WaitReady(ctx)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no leader yet: a quorum of the 3 voters") {
		t.Errorf("WaitReady gives %v, want the deadline and what it waits for", err)
	}
	requireFastStop(t, "before it was ready", n1.Server)
}

// TestStopWithFrozenPeer makes a stopping leader transfer leadership to a member that is connected but frozen.
func TestStopWithFrozenPeer(t *testing.T) {
	c := newCluster(t)
	first := c.config(1, true)
	first.Bootstrap = true
	n1 := start(t, first)
	awaitReady(t, n1)
	second := c.config(2, true)
	added, _, err := n1.AddLearner(testCtx(t), second.PeerURL)
	if err != nil {
		t.Fatal(err)
	}
	child := startChild(t, second)
	if err := n1.Promote(testCtx(t), added.ID); err != nil {
		t.Fatal(err)
	}
	put(t, n1.Client(), "k", "v") // needs the child's vote
	if !status(t, n1).IsLeader {  // check first: n1 steps down soon after the freeze
		t.Fatal("n1 does not lead")
	}
	if err := child.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	requireFastStop(t, "leader beside a frozen peer", n1)
}

func TestLeaderLossAndMove(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	leader := awaitLeader(t, all)
	var next *member
	for _, m := range all {
		if m != leader && m.cfg.ClientURL != "" {
			next = m
		}
	}
	changed := next.LeaderChanged()
	// Deliberately called on a follower: any member may request the transfer.
	if err := next.MoveLeader(testCtx(t), status(t, next.Server).MemberID); err != nil {
		t.Fatal(err)
	}
	<-changed
	if st := status(t, next.Server); !st.IsLeader {
		t.Fatalf("leader is %x, want %x", st.LeaderID, st.MemberID)
	}

	o := embedded.PlacementObservation{
		Members: status(t, next.Server).Members, LeaderID: status(t, next.Server).LeaderID, PostgresLeader: next.cfg.Name,
		Reachable: map[uint64]bool{}, Applied: map[uint64]uint64{}, Committed: status(t, next.Server).Committed,
	}
	for _, m := range all {
		st := status(t, m.Server)
		o.Reachable[st.MemberID], o.Applied[st.MemberID] = true, st.Applied
	}
	target, reason := embedded.DecideLeaderPlacement(o)
	if want := status(t, all[2].Server).MemberID; target != want {
		t.Fatalf("placement %x (%s), want the witness %x", target, reason, want)
	}
	if err := next.MoveLeader(testCtx(t), target); err != nil {
		t.Fatal(err)
	}
	if err := next.MoveLeader(testCtx(t), 42); err == nil {
		t.Error("moved the leader to a member that does not exist")
	}
	all[2].Stop()
	put(t, awaitLeader(t, all[:2]).Client(), "after", "loss")
	for _, m := range all[:2] {
		if got := get(t, m.Client(), "after"); got != "loss" {
			safety.LostCommits.Errorf(t, "%s reads %q", m.cfg.Name, got)
		}
	}
}
