//go:build full

package cluster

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
)

// TestQuotaReached: the history takes the room. Each member makes room for itself,
// and the leader lets writes in again.
func TestQuotaReached(t *testing.T) {
	c := newCluster(t)
	c.quota = 8 << 20
	all := c.grow(t)
	fill(t, all[0].Server, func(int) string { return "big" })
	// A member may see only later that it is full, and raise its alarm then.
	eventually(t, "writes, and room on all", func() bool {
		room := true
		for _, m := range all {
			_, err := m.Relieve(within(t), false) // which a change of etcd's leader ends, and the daemon repeats
			if errors.Is(err, embedded.ErrFull) {
				t.Fatal(err)
			}
			room = room && err == nil && status(t, m.Server).DBSize < c.quota/2
		}
		_, err := all[1].Client().Put(within(t), "k", "v")
		return err == nil && room && len(status(t, all[1].Server).Alarms) == 0
	})
	for _, m := range all {
		if got := get(t, m.Client(), "big"); len(got) != 128<<10 {
			t.Errorf("%s has %d bytes of the value", m.cfg.Name, len(got))
		}
	}
}

// TestOneDiffers: a member's database is damaged in a way that etcd does not notice.
// Writes go on, it is named, and it knows that it is the one.
func TestOneDiffers(t *testing.T) {
	t.Run("a value is another", func(t *testing.T) { oneDiffers(t, "snide", "snide") })
	t.Run("a write is lost", func(t *testing.T) { oneDiffers(t, "", "first") })
}

func oneDiffers(t *testing.T, to, reads string) {
	all := newCluster(t).grow(t)
	put(t, all[0].Client(), "k", "first")
	put(t, all[0].Client(), "k", "sound")
	for _, m := range all {
		found(t, m, embedded.Alike, "")
	}
	n2 := all[1]
	n2.Stop()
	spoil(t, filepath.Join(n2.cfg.DataDir, "member", "snap", "db"), "sound", to)
	n2.Server = start(t, n2.cfg)
	ready(t, n2.Server)
	if got := get(t, n2.Client(), "k"); got != reads {
		t.Fatalf("n2 reads %q: this test shows nothing", got)
	}
	put(t, all[0].Client(), "another", "x")
	for _, m := range all {
		own := embedded.Alike
		if m == n2 {
			own = embedded.Apart
		}
		found(t, m, own, "that of n2 is not that of n1 and n3")
		taken(t, "a write on "+m.cfg.Name, func() (*clientv3.LeaseGrantResponse, error) { return m.Client().Grant(within(t), 60) })
	}
	all[2].Stop()
	// Nobody can tell any more which of two is right.
	found(t, all[0], embedded.Unsure, "that of n2 is not that of n1")
	found(t, n2, embedded.Unsure, "which is right shows when there are more to compare")
}

// TestLostWrite: the disk of n2 loses the last write. Nobody has written since, so what
// n2 holds is what the others held before.
func TestLostWrite(t *testing.T) {
	all := newCluster(t).grow(t)
	put(t, all[0].Client(), "k", "last")
	eventually(t, "n2 to have it", func() bool { return get(t, all[1].Client(), "k") == "last" })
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
	ready(t, n2.Server)
	if got := get(t, n2.Client(), "k"); got == "last" {
		t.Fatal("n2 has what it should lack: this test shows nothing")
	}
	found(t, n2, embedded.Apart, "that of n2 is not that of n1 and n3")

	all[2].Stop() // one alone shows it too, and not who is right
	found(t, n2, embedded.Unsure, "is not that of")
}

// TestLostWriteBesideSlow: the same, and more was written since. A learner that has only
// begun to copy is asked too, and holds what n2 held then.
func TestLostWriteBesideSlow(t *testing.T) {
	c := newCluster(t)
	all := c.grow(t)
	n2, learner := all[1], c.config(4, true)
	if _, _, err := all[0].AddLearner(within(t), learner.PeerURL); err != nil {
		t.Fatal(err)
	}
	stayAtFirst(t, learner, all[0].cfg.PeerURL)
	put(t, all[0].Client(), "k", "lost")
	eventually(t, "n2 to have it", func() bool { return get(t, n2.Client(), "k") == "lost" })
	n2.Stop()
	spoil(t, filepath.Join(n2.cfg.DataDir, "member", "snap", "db"), "lost", "")
	n2.Server = start(t, n2.cfg)
	ready(t, n2.Server)
	put(t, all[0].Client(), "another", "x")
	eventually(t, "n2 to compare itself", func() bool {
		got, err := n2.Compare(within(t))
		if err == nil && got.Own == embedded.Alike {
			t.Fatalf("the first comparison of n2: %+v", got)
		}
		return err == nil
	})
	found(t, n2, embedded.Apart, "that of n2 is not that of n1 and n3")
	found(t, all[0], embedded.Alike, "that of n2 is not that of n1 and n3")
}

// stayAtFirst answers for a member that has nothing but the first revision, whose hash is
// that of from.
func stayAtFirst(t *testing.T, m embedded.Config, from string) {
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
		var asked struct{ Revision int64 }
		if r.URL.Path != etcdserver.PeerHashKVPath || json.NewDecoder(r.Body).Decode(&asked) != nil || asked.Revision > 1 {
			http.Error(w, mvcc.ErrFutureRev.Error(), http.StatusBadRequest)
			return
		}
		id, err := types.IDFromString(r.Header.Get("X-Etcd-Cluster-ID"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		answer, err := etcdserver.HashByRev(r.Context(), id, client, from, 1)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		answer.Header.Revision = 1
		_ = json.NewEncoder(w).Encode(answer)
	}))
	srv.Listener = l
	srv.Start()
	t.Cleanup(srv.Close)
}

// found waits until a member finds that. One that is too busy to answer in time is
// left out.
func found(t *testing.T, m *member, own embedded.Likeness, differs string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s to find %d, %q", m.cfg.Name, own, differs), func() bool {
		c, err := m.Compare(within(t))
		return err == nil && c.Own == own && strings.Contains(c.Differs, differs) && (c.Differs == "") == (differs == "")
	})
}

// TestNoneDiffers: members that are sound never seem to differ, whatever is done to
// them.
func TestNoneDiffers(t *testing.T) {
	c := newCluster(t)
	all := c.grow(t)
	var mu sync.RWMutex // held while a member is exchanged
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
	repeat(func(i int) { // what fails meanwhile fails: this is about what is there
		key := fmt.Sprint("k", i%50)
		_, _ = client.Put(within(t), key, fmt.Sprint(i))
		if i%7 == 0 {
			_, _ = client.Delete(within(t), key)
		}
		if i%100 == 99 {
			if r, err := client.Get(within(t), key); err == nil {
				_, _ = client.Compact(within(t), r.Header.Revision-int64(i%50))
			}
		}
	})
	var sure atomic.Int32
	compare := func(m *member) {
		repeat(func(int) {
			mu.RLock()
			defer mu.RUnlock()
			got, err := m.Compare(within(t))
			if got.Differs != "" || got.Own == embedded.Apart {
				t.Errorf("%s: %+v", m.cfg.Name, got)
			}
			if err == nil && got.Own == embedded.Alike {
				sure.Add(1)
			}
		})
	}
	for _, m := range all {
		compare(m)
	}
	compared := func() {
		t.Helper()
		before := sure.Load()
		eventually(t, "more comparisons", func() bool { return sure.Load() >= before+20 })
	}
	compared()
	for _, m := range all[1:] {
		mu.Lock()
		m.Stop()
		mu.Unlock()
		s := start(t, m.cfg)
		mu.Lock()
		m.Server = s
		mu.Unlock()
		compared()
	}
	if err := all[1].Defragment(within(t)); err != nil {
		t.Fatal(err)
	}
	n4 := &member{cfg: c.config(4, true)}
	if _, _, err := all[0].AddLearner(within(t), n4.cfg.PeerURL); err != nil {
		t.Fatal(err)
	}
	compared()
	n4.Server = start(t, n4.cfg)
	compare(n4)
	compared()
	close(done)
	wg.Wait()
}

// spoil replaces a value in the database of a member that does not run; with an empty
// one it takes the whole write out.
func spoil(t *testing.T, path, from, to string) {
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

// TestReadWhileItEnds: who reads a member's data is told when it ends, by order or
// because it was removed; the data is not closed under his hands.
func TestReadWhileItEnds(t *testing.T) {
	all := newCluster(t).grow(t)
	for _, c := range []struct {
		m    *member
		end  func(m *member)
		want error
	}{
		{all[2], func(m *member) {
			if err := all[0].Remove(within(t), status(t, m.Server).MemberID); err != nil {
				t.Error(err)
			}
		}, embedded.ErrRemoved},
		{all[1], func(m *member) { m.Stop() }, embedded.ErrStopped},
	} {
		reads := make(chan error, 2)
		begun := make(chan struct{}, 2)
		reading := func(read func(i int) error) {
			for i := 0; ; i++ {
				if err := read(i); errors.Is(err, c.want) {
					reads <- nil
					return
				} else if c.m.Err() != nil || i > 1_000_000 {
					reads <- err
					return
				}
				if i == 1 {
					begun <- struct{}{}
				}
			}
		}
		go reading(func(int) error { _, err := c.m.Compare(within(t)); return err })
		dir := t.TempDir()
		go reading(func(i int) error { return c.m.SaveSnapshot(within(t), filepath.Join(dir, fmt.Sprint(i)), nil) })
		for range cap(begun) {
			<-begun
		}
		c.end(c.m)
		for range cap(reads) {
			if err := <-reads; err != nil {
				t.Errorf("%s has ended with %v, and a reader is told %v", c.m.cfg.Name, c.m.Err(), err)
			}
		}
	}
}
