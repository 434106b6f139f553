//go:build full

package etcd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/embedded"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// writer puts keys one after the other until stopped.
type writer struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	count  int
	err    error
}

func startWriter(c *clientv3.Client) *writer {
	ctx, cancel := context.WithCancel(context.Background())
	w := &writer{cancel: cancel}
	w.wg.Go(func() {
		for ctx.Err() == nil {
			_, err := c.Put(ctx, fmt.Sprintf("w/%06d", w.count), "x")
			if ctx.Err() != nil {
				return
			}
			if isUnavailable(err) {
				continue // retry the same key
			}
			if err != nil {
				w.err = err
				return
			}
			w.count++
		}
	})
	return w
}

func (w *writer) stop() (int, error) {
	w.cancel()
	w.wg.Wait()
	return w.count, w.err
}

func TestGrowFromOneToThreeUnderWrites(t *testing.T) {
	c := newCluster(t)
	n1 := &member{cfg: c.config(1, false)}
	n1.cfg.Bootstrap = true
	n1.Server = start(t, n1.cfg)
	awaitReady(t, n1.Server)
	w := startWriter(n1.Client())
	defer func() { _, _ = w.stop() }() // in case the test fails early

	n2, n3 := &member{cfg: c.config(2, false)}, &member{cfg: c.config(3, true)}
	added, _, err := n1.AddLearner(testCtx(t), n2.cfg.PeerURL)
	if err != nil {
		t.Fatal(err)
	}
	readded, members, err := n1.AddLearner(testCtx(t), n2.cfg.PeerURL)
	if err != nil || readded != added || len(members) != 2 {
		t.Fatalf("adding again: %+v of %d members, %v; want %+v", readded, len(members), err, added)
	}
	n2.Server = start(t, n2.cfg)
	wait.Until(t, "held back for want of a third member", func() bool {
		action, reason := embedded.DecideMembership(observe(t, n1, n1, n2))
		return action.None() && strings.HasSuffix(reason, "add a witness (pgha token create --witness)")
	})

	if _, _, err := n1.AddLearner(testCtx(t), n3.cfg.PeerURL); err != nil {
		t.Fatal(err)
	}
	if action, reason := embedded.DecideMembership(observe(t, n1, n1, n2, n3)); !action.None() ||
		!strings.Contains(reason, n3.cfg.PeerURL) {
		t.Fatalf("with n3 not started: %+v, %q", action, reason)
	}
	n3.Server = start(t, n3.cfg)
	all := []*member{n1, n2, n3}
	if action := promote(t, n1, all...); len(action.Promote) != 2 {
		t.Fatalf("promoted %v, want both together", action.Promote)
	}
	for _, m := range all {
		awaitReady(t, m.Server)
	}
	count, err := w.stop()
	if err != nil || count == 0 {
		t.Fatalf("%d writes while growing, then: %v", count, err)
	}
	t.Logf("%d writes while growing", count)
	for _, m := range all {
		resp := retryUnavailable(t, "count keys", func() (*clientv3.GetResponse, error) {
			return m.Client().Get(testCtx(t), "w/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		})
		if resp.Count < int64(count) {
			safety.LostCommits.Errorf(t, "%s has %d of %d keys", m.cfg.Name, resp.Count, count)
		}
	}
	if voter, _, err := n1.AddLearner(testCtx(t), n2.cfg.PeerURL); err != nil || voter.Learner || voter.ID != added.ID {
		t.Errorf("adding a voter again: %+v, %v; want voter %x", voter, err, added.ID)
	}
	if action, reason := embedded.DecideMembership(observe(t, n1, all...)); !action.None() || reason != "" {
		t.Errorf("three voters: %+v, %q; want nothing", action, reason)
	}
}

func TestNinthLearnerIsRejectedWithCause(t *testing.T) {
	c := newCluster(t)
	cfg := c.config(1, true)
	cfg.Bootstrap = true
	s := start(t, cfg)
	awaitReady(t, s)
	for i := 2; i <= 9; i++ {
		if _, _, err := s.AddLearner(testCtx(t), c.config(i, true).PeerURL); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, _, err := s.AddLearner(ctx, c.config(10, true).PeerURL)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "too many learner") {
		t.Errorf("got %v, want the deadline and its cause", err)
	}
}

func TestRemovedWhileRunning(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	n1, n2 := all[0], all[1]
	id := status(t, n2.Server).MemberID
	for range 2 { // idempotent
		if err := n1.Remove(testCtx(t), id); err != nil {
			t.Fatal(err)
		}
	}
	<-n2.Done()
	if err := n2.Err(); !errors.Is(err, embedded.ErrRemoved) {
		t.Fatalf("Err is %v, want ErrRemoved", err)
	}
	if _, err := n2.Status(testCtx(t)); !errors.Is(err, embedded.ErrRemoved) {
		t.Errorf("Status gives %v, want ErrRemoved", err)
	}
	if err := n2.WaitReady(testCtx(t)); !errors.Is(err, embedded.ErrRemoved) {
		t.Errorf("WaitReady gives %v, want ErrRemoved", err)
	}
	record := filepath.Join(filepath.Dir(n2.cfg.DataDir), "etcd-fatal.json")
	for range 2 { // no crash loop: each start is refused immediately
		s, err := embedded.Start(testCtx(t), n2.cfg)
		if err == nil {
			<-s.Done()
			err = s.Err()
		}
		if !errors.Is(err, embedded.ErrRemoved) {
			t.Fatalf("restart gives %v, want ErrRemoved", err)
		}
		// Without the record, the member must learn of its removal from its database or from a peer, which may have rejected it
		// before the log entry arrived.
		if err := os.RemoveAll(record); err != nil {
			t.Fatal(err)
		}
	}
	put(t, n1.Client(), "k", "v")
}

func TestRemovedWhileStopped(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	n1, n2 := all[0], all[1]
	id := status(t, n2.Server).MemberID
	n2.Stop()
	if err := n2.Err(); err != nil {
		t.Fatalf("Err after Stop: %v", err)
	}
	if err := n1.Remove(testCtx(t), id); err != nil {
		t.Fatal(err)
	}
	// The removal is not in the member's log; the first peer it contacts reports it.
	restarted := start(t, n2.cfg)
	<-restarted.Done()
	if err := restarted.Err(); !errors.Is(err, embedded.ErrRemoved) {
		t.Fatalf("Err is %v, want ErrRemoved", err)
	}
	if _, err := embedded.Start(testCtx(t), n2.cfg); !errors.Is(err, embedded.ErrRemoved) {
		t.Fatalf("restart gives %v, want ErrRemoved", err)
	}
	// With the data out of the way the node joins as a new member.
	if err := os.RemoveAll(n2.cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	if _, err := embedded.Start(testCtx(t), n2.cfg); !errors.Is(err, embedded.ErrNotMember) {
		t.Fatalf("start before it was added gives %v, want ErrNotMember", err)
	}
	if _, _, err := n1.AddLearner(testCtx(t), n2.cfg.PeerURL); err != nil {
		t.Fatal(err)
	}
	n2.Server = start(t, n2.cfg)
	if action := promote(t, awaitLeader(t, all), all...); len(action.Promote) != 1 {
		t.Errorf("promoted %v, want the one that makes two voters three", action.Promote)
	}
}

func TestWipedDirectoryMustRejoin(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	n1, n3 := all[0], all[2]
	old := status(t, n3.Server).MemberID
	n3.Stop()
	if err := os.RemoveAll(n3.cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	if _, err := embedded.Start(testCtx(t), n3.cfg); !errors.Is(err, embedded.ErrNeedsRejoin) {
		t.Fatalf("start on a wiped directory gives %v, want ErrNeedsRejoin", err)
	}
	n3.cfg.Bootstrap = true
	if _, err := embedded.Start(testCtx(t), n3.cfg); !errors.Is(err, embedded.ErrNeedsRejoin) {
		t.Fatalf("bootstrap on a wiped directory gives %v, want ErrNeedsRejoin", err)
	}
	n3.cfg.Bootstrap = false
	if err := n1.Remove(testCtx(t), old); err != nil {
		t.Fatal(err)
	}
	if _, _, err := n1.AddLearner(testCtx(t), n3.cfg.PeerURL); err != nil {
		t.Fatal(err)
	}
	n3.Server = start(t, n3.cfg)
	promote(t, awaitLeader(t, all), all...)
	if id := status(t, n3.Server).MemberID; id == old {
		t.Errorf("rejoined as member %x again", id)
	}
}

func TestStartRejectsForeignCluster(t *testing.T) {
	c := newCluster(t)
	first := c.config(1, true)
	first.Bootstrap = true
	n1 := start(t, first)
	awaitReady(t, n1)

	joiner := c.config(2, true)
	if _, err := embedded.Start(testCtx(t), joiner); !errors.Is(err, embedded.ErrNotMember) {
		t.Errorf("not added: %v, want ErrNotMember", err)
	}
	second := joiner
	second.Bootstrap = true
	if _, err := embedded.Start(testCtx(t), second); !errors.Is(err, embedded.ErrOtherCluster) {
		t.Errorf("bootstrap beside a cluster: %v, want ErrOtherCluster", err)
	}
	foreign := newCluster(t).config(2, true) // another CA
	foreign.InitialCluster = map[string]string{first.Name: first.PeerURL}
	if _, err := embedded.Start(testCtx(t), foreign); !errors.Is(err, embedded.ErrOtherCluster) {
		t.Errorf("another CA: %v, want ErrOtherCluster", err)
	}
	n1.Stop()
	if _, err := embedded.Start(testCtx(t), joiner); !errors.Is(err, embedded.ErrNoPeer) {
		t.Errorf("nobody there: %v, want ErrNoPeer", err)
	}
	moved := first
	moved.Token = "another"
	if _, err := embedded.Start(testCtx(t), moved); !errors.Is(err, embedded.ErrOtherCluster) ||
		!strings.Contains(err.Error(), first.Token) || !strings.Contains(err.Error(), moved.Token) {
		t.Errorf("another token: %v, want ErrOtherCluster with both", err)
	}
	// With existing data, the initial cluster setting is ignored.
	first.InitialCluster = map[string]string{"x": "https://127.0.0.9:1"}
	awaitReady(t, start(t, first))
}
