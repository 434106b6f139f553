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
	"pgha/internal/base/poll"
	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// slowPeer simulates a host that takes an hour per task. While down it neither responds nor closes connections, as after a power loss.
type slowPeer struct{ downFrom, downUntil time.Time }

func (p slowPeer) RoundTrip(r *http.Request) (*http.Response, error) {
	delay := time.Hour
	if r.URL.Path == api.PathNode {
		delay = 0
	}
	if end := time.Now().Add(delay); !end.Before(p.downFrom) && end.Before(p.downUntil) {
		delay = time.Until(p.downUntil)
	}
	if !poll.Sleep(r.Context(), delay) {
		return nil, r.Context().Err()
	}
	rec := httptest.NewRecorder()
	api.Reply(rec, None{}, nil)
	return rec.Result(), nil
}

// A task waits exactly as long as the node stays responsive.
func TestTaskAbandonsUnresponsiveHost(t *testing.T) {
	const forever = 24 * time.Hour
	for _, c := range []struct {
		name         string
		urgent       bool
		from, outage time.Duration
		want         error
		within       time.Duration
	}{
		{"it works for long", true, 0, 0, nil, time.Hour},
		{"it is gone before it is asked", false, 0, forever, ErrUnresponsive, 40 * time.Second},
		{"it is lost at its work", false, time.Minute, forever, ErrUnresponsive, time.Minute + 40*time.Second},
		{"it stands still for a while", false, time.Minute, 20 * time.Second, nil, time.Hour},
		{"it pauses for a minute in long work", false, 10 * time.Minute, 70 * time.Second, nil, time.Hour},
		{"it is lost in long work", false, 10 * time.Minute, forever, ErrUnresponsive, 12 * time.Minute},
		{"it does so where others wait", true, time.Minute, 20 * time.Second, ErrUnresponsive, time.Minute + 15*time.Second},
		{"only for a moment", true, time.Minute, 5 * time.Second, nil, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				n := New(config.Paths{}, config.File{Name: "n2"}, config.State{}, discardLog(), Deps{})
				n.Peers.Client = &http.Client{Transport: slowPeer{start.Add(c.from), start.Add(c.from + c.outage)}}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
				defer cancel()
				task := Task[None, None]{Name: "work", Urgent: c.urgent}
				_, err := task.RunOn(ctx, n, cluster.Member{Name: "n1", Addr: netip.MustParseAddr("192.0.2.1")}, None{})
				if took := time.Since(start); !errors.Is(err, c.want) || took > c.within {
					t.Errorf("it ended after %s with %v, want %v within %s", took, err, c.want, c.within)
				}
			})
		})
	}
}

func TestTaskErrorsHaveReasons(t *testing.T) {
	unknown := (&Node{}).unknownTaskError("reboot")
	for want, err := range map[reasons.Reason]error{reasons.DaemonStopping: ErrDaemonStopping, reasons.UnknownTask: unknown} {
		if !errors.Is(err, want) {
			t.Errorf("%q lacks the reason %s", err, want)
		}
		if api.LegacyReason(err.Error()) != want {
			t.Errorf("%q lacks the phrase in api/legacy.go, which older nodes look for", err)
		}
	}
}
