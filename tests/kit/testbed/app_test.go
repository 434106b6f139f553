package testbed

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
)

// slowDialer fails every dial: for the slow address after release is closed, otherwise immediately.
type slowDialer struct {
	slow    string
	release chan struct{}
}

func (d slowDialer) Dial(_ context.Context, _, addr string) (net.Conn, error) {
	if strings.HasPrefix(addr, d.slow+":") {
		<-d.release
	}
	return nil, errors.New("refused")
}

// TestLateHandshake checks that a writer tries another address during a slow handshake, and records the slow attempt when it finishes.
func TestLateHandshake(t *testing.T) {
	const slow, other = "10.0.0.1", "10.0.0.2"
	d := slowDialer{slow, make(chan struct{})}
	w := NewWriter(t.Context(), d, nil, 1, slow, other)
	err := Until(t.Context(), "an attempt elsewhere", func() error {
		if len(w.Writes()) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	before := w.Writes()
	close(d.release)
	w.WaitLateAttempts()
	after := w.Stop()
	if err != nil {
		t.Fatal(err)
	}
	first := func(x Write) bool { return x.ID == 1 && x.Via == slow && x.Err != nil }
	if slices.ContainsFunc(before, first) || !slices.ContainsFunc(after, first) {
		t.Errorf("the first attempt ends late; before that there were %+v, and then %+v", before, after)
	}
}
