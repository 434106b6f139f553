//go:build full

package etcd

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgha/tests/kit/wait"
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
	stopWriters := sync.OnceFunc(func() {
		close(done)
		wg.Wait()
	})
	defer stopWriters() // a failed wait must not leave them running
	written := func() int {
		mu.Lock()
		defer mu.Unlock()
		return got["ok"]
	}
	for range 24 {
		before := written()
		wait.Until(t, "a write before the next transfer", func() bool { return written() > before })
		moveLeaderToNext(t, all)
	}
	stopWriters()
	t.Logf("%v", got)
	for outcome, n := range got {
		if outcome != "ok" && outcome != "again" {
			t.Errorf("%d times %s", n, outcome)
		}
	}
}

// moveLeaderToNext returns once a transfer has made the leader's neighbour the leader. On a busy machine a transfer may time out or
// lose to an election, so each attempt starts from the current leader.
func moveLeaderToNext(t *testing.T, all []*member) {
	t.Helper()
	wait.Until(t, "a transfer of the leadership", func() bool {
		before := status(t, all[0].Server)
		leader := slices.IndexFunc(all, func(m *member) bool { return status(t, m.Server).MemberID == before.LeaderID })
		if leader < 0 {
			return false
		}
		next := all[(leader+1)%len(all)]
		if err := all[0].MoveLeader(testCtx(t), status(t, next.Server).MemberID); err != nil {
			t.Logf("trying again: %v", err)
			return false
		}
		return status(t, all[0].Server).LeaderID == status(t, next.Server).MemberID
	})
}
