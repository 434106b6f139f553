//go:build integration || full

package haproxy

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/testpki"
	"pgha/tests/kit/wait"
)

// TestFallbackReaders lists the readers of an old and of the current worker, among sessions of other routes.
func TestFallbackReaders(t *testing.T) {
	dir, uid, gid := newDir(t)
	ca := testpki.NewDir(t, dir)
	primary, replica := newFakeNode(t, ca, "n1", "n1"), newFakeNode(t, ca, "n2", "n2")
	primary.role.Store(rolePrimary)
	p := newProxy(t, ca, dir, uid, gid, primary, replica)
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_primary/n2": false, "be_ro/n1": false, "be_ro/n2": false})

	const perWorker = 100 // the list exceeds HAProxy's buffer
	var readers []*session
	open := func() {
		for range perWorker {
			openSession(t, p.conf.Ports.ReadWrite)
			readers = append(readers, openSession(t, p.conf.Ports.ReadOnly))
		}
	}
	open()
	must.Succeed(t, p.runtime.SaveState(t.Context(), p.conf.SocketPath+".state", p.conf.Servers))
	must.Succeed(t, p.master.Reload(t.Context()))
	p.waitStatus(t, map[string]bool{"be_ro/n1": false, "be_ro/n2": false})
	open()
	replica.role.Store(roleReplica)
	p.waitStatus(t, map[string]bool{"be_ro/n2": true})
	openSession(t, p.conf.Ports.ReadOnly)

	found, err := p.master.FallbackReaders(t.Context())
	must.Succeed(t, err)
	sources := map[netip.AddrPort]bool{}
	for _, r := range found {
		if r.Server != "n1" || !r.Source.Addr().IsLoopback() {
			t.Fatalf("a reader has the route %+v", r)
		}
		sources[r.Source] = true
	}
	if len(found) != len(readers) || len(sources) != len(readers) {
		t.Errorf("%d readers with %d sources, want %d", len(found), len(sources), len(readers))
	}

	for _, r := range readers {
		must.Succeed(t, r.Close())
	}
	wait.ForSuccess(t, "an empty list", func(ctx context.Context) error {
		found, err := p.master.FallbackReaders(ctx)
		if len(found) > 0 {
			return fmt.Errorf("%d readers remain", len(found))
		}
		return err
	})
}
