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

// TestWritesWhileLeaderMoves covers the etcd leadership transfer at each planned stop. Clients of any member, such as Patroni or
// pgha's in-process client, must see only success or a retryable error.
func TestWritesWhileLeaderMoves(t *testing.T) {
	c := newCluster(t)
	all := c.startThreeVoters(t)
	transport := &http.Transport{TLSClientConfig: c.ca.Client(t, "patroni"), MaxIdleConnsPerHost: 8}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}

	var mu sync.Mutex
	got := map[string]int{}
	record := func(outcome string) {
		mu.Lock()
		defer mu.Unlock()
		got[outcome]++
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
					record("no answer: " + err.Error())
					return
				}
				defer resp.Body.Close()
				respBody, _ := io.ReadAll(resp.Body)
				switch {
				case resp.StatusCode == http.StatusOK:
					record("ok")
				case strings.Contains(string(respBody), `"code":14`):
					record("again")
				default:
					record(fmt.Sprintf("%d %s", resp.StatusCode, respBody))
				}
			})
		}
	}
	repeat(func() {
		_, err := all[2].Client().Put(testCtx(t), "own", "x")
		if err != nil && !isUnavailable(err) {
			record("in process: " + err.Error())
		}
	})
	for i := range 24 {
		if err := all[0].MoveLeader(testCtx(t), status(t, all[i%3].Server).MemberID); err != nil {
			t.Log(err)
		}
	}
	close(done)
	wg.Wait()
	t.Logf("%v", got)
	for outcome, n := range got {
		if outcome != "ok" && outcome != "again" {
			t.Errorf("%d times %s", n, outcome)
		}
	}
	if got["ok"] == 0 {
		t.Error("nothing was written")
	}
}
