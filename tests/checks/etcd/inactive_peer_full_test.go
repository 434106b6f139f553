//go:build full

package etcd

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"pgha/embedded"
	"pgha/tests/kit/wait"
)

// A request to a stopped member can fail after that member is back. etcd then counts the member as down although it votes.
func TestAddLearnerAfterLateFailureOfPeer(t *testing.T) {
	c := newCluster(t)
	all := c.startThreeVoters(t)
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
	if _, _, err := leader.AddLearner(testCtx(t), learnerURL); err != nil {
		t.Error(err)
	}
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
