//go:build full

package etcd

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"pgha/embedded"
	"pgha/tests/kit/wait"
)

// TestQuotaReached fills the quota with old revisions. Each member frees its own space, and the leader re-enables writes.
func TestQuotaReached(t *testing.T) {
	c := newCluster(t)
	c.quota = 8 << 20
	all := c.startThreeVoters(t)
	exceedQuota(t, all[0].Server, func(int) string { return "big" })
	// A member may notice that it is full, and raise its alarm, only later.
	wait.Until(t, "writes, and room on all", func() bool {
		haveSpace := true
		for _, m := range all {
			_, err := m.Relieve(testCtx(t), false) // fails on a leader change; the daemon retries too
			if errors.Is(err, embedded.ErrFull) {
				t.Fatal(err)
			}
			haveSpace = haveSpace && err == nil && status(t, m.Server).DBSize < c.quota/2
		}
		_, err := all[1].Client().Put(testCtx(t), "k", "v")
		return err == nil && haveSpace && len(status(t, all[1].Server).Alarms) == 0
	})
	for _, m := range all {
		if got := get(t, m.Client(), "big"); len(got) != 128<<10 {
			t.Errorf("%s has %d bytes of the value", m.cfg.Name, len(got))
		}
	}
}

// TestCorruptMemberIsIdentified corrupts a member's database without etcd noticing. Writes continue, and all members, including
// the corrupt member, identify it.
func TestCorruptMemberIsIdentified(t *testing.T) {
	t.Run("a value is another", func(t *testing.T) { testCorruptMember(t, "snide", "snide") })
	t.Run("a write is lost", func(t *testing.T) { testCorruptMember(t, "", "first") })
}

func testCorruptMember(t *testing.T, replacement, wantRead string) {
	all := newCluster(t).startThreeVoters(t)
	put(t, all[0].Client(), "k", "first")
	put(t, all[0].Client(), "k", "sound")
	for _, m := range all {
		awaitComparison(t, m, embedded.Alike, "")
	}
	n2 := all[1]
	n2.Stop()
	corruptValue(t, filepath.Join(n2.cfg.DataDir, "member", "snap", "db"), "sound", replacement)
	n2.Server = start(t, n2.cfg)
	awaitReady(t, n2.Server)
	if got := get(t, n2.Client(), "k"); got != wantRead {
		t.Fatalf("n2 reads %q: this test shows nothing", got)
	}
	put(t, all[0].Client(), "another", "x")
	for _, m := range all {
		wantState := embedded.Alike
		if m == n2 {
			wantState = embedded.Apart
		}
		awaitComparison(t, m, wantState, "the copy on n2 does not match the copy on n1 and n3")
		retryUnavailable(t, "a write on "+m.cfg.Name,
			func() (*clientv3.LeaseGrantResponse, error) { return m.Client().Grant(testCtx(t), 60) })
	}
	all[2].Stop()
	// With two members left, neither can tell which is right.
	awaitComparison(t, all[0], embedded.Unsure, "the copy on n2 does not match the copy on n1")
	awaitComparison(t, n2, embedded.Unsure, "more members must be reachable to identify the correct copy")
}

// TestLostWriteIsDetected drops the last write from n2's disk. With no later writes, n2's state equals an earlier state of the
// other members.
func TestLostWriteIsDetected(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	put(t, all[0].Client(), "k", "last")
	wait.Until(t, "n2 to have it", func() bool { return get(t, all[1].Client(), "k") == "last" })
	n2 := all[1]
	n2.Stop()
	db, err := bbolt.Open(filepath.Join(n2.cfg.DataDir, "member", "snap", "db"), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		c := tx.Bucket([]byte("key")).Cursor()
		c.Last()
		return c.Delete()
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	n2.Server = start(t, n2.cfg)
	awaitReady(t, n2.Server)
	if got := get(t, n2.Client(), "k"); got == "last" {
		t.Fatal("n2 has what it should lack: this test shows nothing")
	}
	awaitComparison(t, n2, embedded.Apart, "the copy on n2 does not match the copy on n1 and n3")

	all[2].Stop() // a single peer shows the mismatch, but not which side is right
	awaitComparison(t, n2, embedded.Unsure, "does not match the copy on")
}

// TestLostWriteIsDetectedWithSlowLearner adds later writes and a learner that has only begun to replicate, whose old revision
// matches n2's.
func TestLostWriteIsDetectedWithSlowLearner(t *testing.T) {
	c := newCluster(t)
	all := c.startThreeVoters(t)
	n2, learner := all[1], c.config(4, true)
	if _, _, err := all[0].AddLearner(testCtx(t), learner.PeerURL); err != nil {
		t.Fatal(err)
	}
	serveFirstRevision(t, learner, all[0].cfg.PeerURL)
	put(t, all[0].Client(), "k", "lost")
	wait.Until(t, "n2 to have it", func() bool { return get(t, n2.Client(), "k") == "lost" })
	n2.Stop()
	corruptValue(t, filepath.Join(n2.cfg.DataDir, "member", "snap", "db"), "lost", "")
	n2.Server = start(t, n2.cfg)
	awaitReady(t, n2.Server)
	put(t, all[0].Client(), "another", "x")
	wait.Until(t, "n2 to compare itself", func() bool {
		got, err := n2.Compare(testCtx(t))
		if err == nil && got.Own == embedded.Alike {
			t.Fatalf("the first comparison of n2: %+v", got)
		}
		return err == nil
	})
	awaitComparison(t, n2, embedded.Apart, "the copy on n2 does not match the copy on n1 and n3")
	awaitComparison(t, all[0], embedded.Alike, "the copy on n2 does not match the copy on n1 and n3")
}

// serveFirstRevision fakes a member that is stuck at revision 1. It fetches that revision's hash from the peer URL from.
func serveFirstRevision(t *testing.T, m embedded.Config, from string) {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(m.CertFile, m.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	to, err := url.Parse(m.PeerURL)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(m.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	conf := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, MinVersion: tls.VersionTLS13}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	t.Cleanup(client.CloseIdleConnections)
	l, err := tls.Listen("tcp", to.Host, conf)
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var req struct{ Revision int64 }
		if r.URL.Path != etcdserver.PeerHashKVPath || json.NewDecoder(r.Body).Decode(&req) != nil || req.Revision > 1 {
			http.Error(w, mvcc.ErrFutureRev.Error(), http.StatusBadRequest)
			return
		}
		id, err := types.IDFromString(r.Header.Get("X-Etcd-Cluster-ID"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		resp, err := etcdserver.HashByRev(r.Context(), id, client, from, 1)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		resp.Header.Revision = 1
		_ = json.NewEncoder(w).Encode(resp)
	}))
	srv.Listener = l
	srv.Start()
	t.Cleanup(srv.Close)
}

// awaitComparison waits until a member's hash comparison has the expected result. A comparison skips peers that are too busy to
// answer in time.
func awaitComparison(t *testing.T, m *member, wantState embedded.Likeness, wantMismatch string) {
	t.Helper()
	wait.Until(t, fmt.Sprintf("%s to find %d, %q", m.cfg.Name, wantState, wantMismatch), func() bool {
		c, err := m.Compare(testCtx(t))
		return err == nil && c.Own == wantState && strings.Contains(c.Differs, wantMismatch) && (c.Differs == "") == (wantMismatch == "")
	})
}

// TestIntactMembersNeverMismatch checks for false mismatches during writes, compaction, restarts, defragmentation and a join.
func TestIntactMembersNeverMismatch(t *testing.T) {
	c := newCluster(t)
	all := c.startThreeVoters(t)
	var mu sync.RWMutex // held while a member's server is replaced
	done := make(chan struct{})
	var wg sync.WaitGroup
	repeat := func(f func(i int)) {
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-done:
					return
				default:
					f(i)
				}
			}
		})
	}
	client := all[0].Client()
	repeat(func(i int) { // errors are irrelevant: only stored data is compared
		key := fmt.Sprint("k", i%50)
		_, _ = client.Put(testCtx(t), key, fmt.Sprint(i))
		if i%7 == 0 {
			_, _ = client.Delete(testCtx(t), key)
		}
		if i%100 == 99 {
			if r, err := client.Get(testCtx(t), key); err == nil {
				_, _ = client.Compact(testCtx(t), r.Header.Revision-int64(i%50))
			}
		}
	})
	var matches atomic.Int32
	compare := func(m *member) {
		repeat(func(int) {
			mu.RLock()
			defer mu.RUnlock()
			got, err := m.Compare(testCtx(t))
			if got.Differs != "" || got.Own == embedded.Apart {
				t.Errorf("%s: %+v", m.cfg.Name, got)
			}
			if err == nil && got.Own == embedded.Alike {
				matches.Add(1)
			}
		})
	}
	for _, m := range all {
		compare(m)
	}
	awaitMatches := func() {
		t.Helper()
		before := matches.Load()
		wait.Until(t, "more comparisons", func() bool { return matches.Load() >= before+20 })
	}
	awaitMatches()
	for _, m := range all[1:] {
		mu.Lock()
		m.Stop()
		mu.Unlock()
		s := start(t, m.cfg)
		mu.Lock()
		m.Server = s
		mu.Unlock()
		awaitMatches()
	}
	if err := all[1].Defragment(testCtx(t)); err != nil {
		t.Fatal(err)
	}
	n4 := &member{cfg: c.config(4, true)}
	if _, _, err := all[0].AddLearner(testCtx(t), n4.cfg.PeerURL); err != nil {
		t.Fatal(err)
	}
	awaitMatches()
	n4.Server = start(t, n4.cfg)
	compare(n4)
	awaitMatches()
	close(done)
	wg.Wait()
}

// corruptValue replaces a value in a stopped member's database. An empty replacement deletes the whole write.
func corruptValue(t *testing.T, path, from, to string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("key"))
		changed := map[string][]byte{}
		if err := b.ForEach(func(k, v []byte) error {
			if bytes.Contains(v, []byte(from)) {
				changed[string(k)] = bytes.ReplaceAll(v, []byte(from), []byte(to))
			}
			return nil
		}); err != nil {
			return err
		}
		for k, v := range changed {
			change := func() error { return b.Put([]byte(k), v) }
			if to == "" {
				change = func() error { return b.Delete([]byte(k)) }
			}
			if err := change(); err != nil {
				return err
			}
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestReadDuringShutdown checks that readers get an error when a member is stopped or removed, and that its database is not
// closed during a read.
func TestReadDuringShutdown(t *testing.T) {
	all := newCluster(t).startThreeVoters(t)
	for _, c := range []struct {
		m    *member
		stop func(m *member)
		want error
	}{
		{all[2], func(m *member) {
			if err := all[0].Remove(testCtx(t), status(t, m.Server).MemberID); err != nil {
				t.Error(err)
			}
		}, embedded.ErrRemoved},
		{all[1], func(m *member) { m.Stop() }, embedded.ErrStopped},
	} {
		reads := make(chan error, 2)
		started := make(chan struct{}, 2)
		readLoop := func(read func(i int) error) {
			for i := 0; ; i++ {
				if err := read(i); errors.Is(err, c.want) {
					reads <- nil
					return
				} else if c.m.Err() != nil || i > 1_000_000 {
					reads <- err
					return
				}
				if i == 1 {
					started <- struct{}{}
				}
			}
		}
		go readLoop(func(int) error { _, err := c.m.Compare(testCtx(t)); return err })
		dir := t.TempDir()
		go readLoop(func(i int) error { return c.m.SaveSnapshot(testCtx(t), filepath.Join(dir, fmt.Sprint(i)), nil) })
		for range cap(started) {
			<-started
		}
		c.stop(c.m)
		for range cap(reads) {
			if err := <-reads; err != nil {
				t.Errorf("%s has ended with %v, and a reader is told %v", c.m.cfg.Name, c.m.Err(), err)
			}
		}
	}
}
