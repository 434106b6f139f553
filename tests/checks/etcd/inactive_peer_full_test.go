//go:build full

package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"pgha/embedded"
	"pgha/tests/kit/wait"
)

func TestAddLearnerAfterLateFailureOfPeer(t *testing.T) {
	all := startWithInactiveWitness(t)
	if _, _, err := all[0].AddLearner(testCtx(t), freeURL(t, "127.0.0.9")); err != nil {
		t.Error(err)
	}
}

func TestRemoveAfterLateFailureOfPeer(t *testing.T) {
	all := startWithInactiveWitness(t)
	leader, n2, witness := all[0], all[1], all[2]

	// etcd itself would allow this removal, and leave the leader with the stopped n2.
	n2.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err := leader.Remove(ctx, status(t, witness.Server).MemberID)
	if err == nil || !strings.Contains(err.Error(), "would lose its quorum") {
		t.Fatalf("removing the witness while n2 is stopped gives %v, want a refusal", err)
	}
	put(t, leader.Client(), "k", "v")

	// etcd itself would refuse this one, although all three vote.
	n2.Server = start(t, n2.cfg)
	awaitReady(t, n2.Server)
	if err := leader.Remove(testCtx(t), status(t, n2.Server).MemberID); err != nil {
		t.Fatal(err)
	}
	put(t, leader.Client(), "k", "w")
}

// startWithInactiveWitness starts three voters. The first leads, and counts the third as down although it votes: a request that was
// sent while that member was stopped has failed after its return.
func startWithInactiveWitness(t *testing.T) []*member {
	t.Helper()
	all := newCluster(t).startThreeVoters(t)
	leader, witness := all[0], all[2]
	learnerURL := freeURL(t, "127.0.0.9")

	witness.Stop()
	wait.Until(t, "n1 to lead", func() bool { return leader.MoveLeader(testCtx(t), status(t, leader.Server).MemberID) == nil })
	failRequest := holdRaftRequest(t, witness.cfg)
	witness.Server = start(t, witness.cfg)
	learner, _, err := leader.AddLearner(testCtx(t), learnerURL) // etcd accepts it only when the witness is connected again
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.Remove(testCtx(t), learner.ID); err != nil {
		t.Fatal(err)
	}

	failRequest()
	wait.Until(t, "etcd itself to refuse a learner", func() bool {
		added, err := leader.Client().MemberAddAsLearner(testCtx(t), []string{learnerURL})
		if err == nil {
			err = leader.Remove(testCtx(t), added.Member.ID)
		}
		return errors.Is(err, rpctypes.ErrUnhealthy)
	})
	return all
}

// holdRaftRequest listens in place of a stopped member until it has a raft message, and then frees the port. It leaves that request
// unanswered until fail is called.
func holdRaftRequest(t *testing.T, stopped embedded.Config) (fail func()) {
	t.Helper()
	cert, err := tls.LoadX509KeyPair(stopped.CertFile, stopped.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := tls.Listen("tcp", strings.TrimPrefix(stopped.PeerURL, "https://"), &tls.Config{Certificates: []tls.Certificate{cert}})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	var isHeld atomic.Bool
	released := make(chan struct{})
	fail = sync.OnceFunc(func() { close(released) })
	t.Cleanup(fail)
	server := &http.Server{ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/raft" && isHeld.CompareAndSwap(false, true) {
			<-released
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	server.SetKeepAlivesEnabled(false)
	t.Cleanup(func() { _ = server.Close() })
	go func() { _ = server.Serve(listener) }() // returns when the listener is closed
	wait.Until(t, "a raft message for "+stopped.Name, isHeld.Load)
	return fail
}
