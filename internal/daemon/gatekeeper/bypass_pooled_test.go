package gatekeeper

import (
	"net/netip"
	"testing"

	"pgha/internal/model/cluster"
)

func TestAuditAndTrialKeepPoolerBehindHAProxy(t *testing.T) {
	k := newKeeper()
	k.n.Config.Address = netip.MustParseAddr("127.0.0.1")
	for _, tc := range []struct{ audit, onTrial, bypasses bool }{{bypasses: true}, {audit: true}, {onTrial: true}} {
		k.deps.OnTrial = func() bool { return tc.onTrial }
		if got := k.poolerMayBypass(cluster.Settings{Bypass: true, Pooler: "transaction", Audit: tc.audit}); got != tc.bypasses {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}
