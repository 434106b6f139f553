package node

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// worker is a host that needs an hour for a task, and answers nothing between two moments. It
// closes no connection, like one that has lost its power.
type worker struct{ silentFrom, silentUntil time.Time }

func (w worker) RoundTrip(r *http.Request) (*http.Response, error) {
	takes := time.Hour
	if r.URL.Path == api.PathNode {
		takes = 0
	}
	if end := time.Now().Add(takes); !end.Before(w.silentFrom) && end.Before(w.silentUntil) {
		takes = time.Until(w.silentUntil)
	}
	if !Sleep(r.Context(), takes) {
		return nil, r.Context().Err()
	}
	answer := httptest.NewRecorder()
	api.Reply(answer, None{}, nil)
	return answer.Result(), nil
}

// A task waits for a node for as long as that lives, and no longer.
func TestTaskOnSilentHost(t *testing.T) {
	const forEver = 24 * time.Hour
	for _, c := range []struct {
		name         string
		pressing     bool
		from, silent time.Duration
		want         error
		within       time.Duration
	}{
		{"it works for long", true, 0, 0, nil, time.Hour},
		{"it is gone before it is asked", false, 0, forEver, ErrSilent, 40 * time.Second},
		{"it is lost at its work", false, time.Minute, forEver, ErrSilent, time.Minute + 40*time.Second},
		{"it stands still for a while", false, time.Minute, 20 * time.Second, nil, time.Hour},
		{"it does so where others wait", true, time.Minute, 20 * time.Second, ErrSilent, time.Minute + 15*time.Second},
		{"only for a moment", true, time.Minute, 5 * time.Second, nil, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				n := New(config.Paths{}, config.File{Name: "n2"}, config.State{}, discardLog(), Host{})
				n.Peers.Client = &http.Client{Transport: worker{began.Add(c.from), began.Add(c.from + c.silent)}}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
				defer cancel()
				task := Task[None, None]{Name: "work", Pressing: c.pressing}
				_, err := task.On(ctx, n, cluster.Member{Name: "n1", Addr: netip.MustParseAddr("192.0.2.1")}, None{})
				if took := time.Since(began); !errors.Is(err, c.want) || took > c.within {
					t.Errorf("it ended after %s with %v, want %v within %s", took, err, c.want, c.within)
				}
			})
		})
	}
}
