//go:build full

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// TestWritesWhileLeaderMoves: pgha moves etcd's leadership itself, at each planned stop.
// A client such as Patroni, which asks any member, must meet nothing but success and
// "try again", and so must pgha itself, in process.
func TestWritesWhileLeaderMoves(t *testing.T) {
	c := newCluster(t)
	all := c.grow(t)
	transport := &http.Transport{TLSClientConfig: c.ca.Client(t, "patroni"), MaxIdleConnsPerHost: 8}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}

	var mu sync.Mutex
	got := map[string]int{}
	note := func(what string) {
		mu.Lock()
		defer mu.Unlock()
		got[what]++
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	repeat := func(f func()) {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
					f()
				}
			}
		})
	}
	for _, m := range all[:2] {
		for path, body := range map[string]string{"/v3/kv/put": `{"key":"YQ==","value":"Yg=="}`, "/v3/lease/grant": `{"TTL":60}`} {
			repeat(func() {
				resp, err := client.Post(m.cfg.ClientURL+path, "application/json", strings.NewReader(body))
				if err != nil {
					note("no answer: " + err.Error())
					return
				}
				defer resp.Body.Close()
				said, _ := io.ReadAll(resp.Body)
				switch {
				case resp.StatusCode == http.StatusOK:
					note("ok")
				case strings.Contains(string(said), `"code":14`):
					note("again")
				default:
					note(fmt.Sprintf("%d %s", resp.StatusCode, said))
				}
			})
		}
	}
	repeat(func() {
		_, err := all[2].Client().Put(within(t), "own", "x")
		if err != nil && !later(err) {
			note("in process: " + err.Error())
		}
	})
	for i := range 24 {
		if err := all[0].MoveLeader(within(t), status(t, all[i%3].Server).MemberID); err != nil {
			t.Log(err)
		}
	}
	close(done)
	wg.Wait()
	t.Logf("%v", got)
	for what, n := range got {
		if what != "ok" && what != "again" {
			t.Errorf("%d times %s", n, what)
		}
	}
	if got["ok"] == 0 {
		t.Error("nothing was written")
	}
}
