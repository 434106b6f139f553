//go:build integration || full

package haproxy

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// TestVouchingExpires lets pgha contradict Patroni, and then fall silent.
func TestVouchingExpires(t *testing.T) {
	t.Parallel()
	p, _, _, _ := startProxyWithPair(t)
	wait.ForSuccess(t, "the checks to follow pgha", func(ctx context.Context) error {
		if err := p.runtime.VouchFor(ctx, "n2", []string{"n1"}); err != nil {
			return err
		}
		stats, err := p.runtime.ShowStat(ctx)
		for _, s := range stats {
			if s.Backend == BackendPrimary && s.Up != (s.Server == "n2") || s.Backend == BackendReadOnly && s.Up {
				return fmt.Errorf("%s/%s is %s", s.Backend, s.Server, s.Status)
			}
		}
		return err
	})
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_primary/n2": false, "be_ro/n2": true})
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "n1" {
		t.Errorf("without pgha, a session went to %s instead of Patroni's primary", s.node)
	}
	must.Succeed(t, p.runtime.StopVouching(t.Context()))
}

func TestChecksKeepTheirConnection(t *testing.T) {
	t.Parallel()
	_, _, _, n2 := startProxyWithPair(t)
	n2.keepsAlive.Store(true)
	wait.ForSuccess(t, "two checks on one connection", func(context.Context) error {
		if !n2.reused.Load() {
			return errors.New("each check had its own")
		}
		return nil
	})
}

// TestFailoverWithoutDaemon lets the local Patroni claim to be the primary after its replacement, as it does without etcd.
func TestFailoverWithoutDaemon(t *testing.T) {
	t.Parallel()
	p, _, n1, n2 := startProxyWithPair(t)
	old := openSession(t, p.conf.Ports.ReadWrite)
	n1.daemonDown.Store(true)
	n1.role.Store(roleNone)
	p.waitStatus(t, map[string]bool{"be_live/pgha": false, "be_primary/n1": false})
	n1.role.Store(rolePrimary)
	p.waitStatus(t, map[string]bool{"be_primary/n1": true})
	must.Succeed(t, old.echo()) // pgha and Patroni may only be restarting

	n2.role.Store(rolePrimary)
	p.waitStatus(t, map[string]bool{"be_primary/n1": false, "be_primary/n2": true})
	current := openSession(t, p.conf.Ports.ReadWrite)
	if current.node != "n2" {
		t.Errorf("a new session went to %s", current.node)
	}
	wait.Until(t, "the end of the session to the replaced primary", func() bool { return old.echo() != nil })
	must.Succeed(t, current.echo())
}
