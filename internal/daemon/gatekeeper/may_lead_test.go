package gatekeeper

import (
	"net/http"
	"testing"

	"pgha/internal/gate"
)

func TestDecideMayLead(t *testing.T) {
	complete, unknown, behind := gate.WALCheck{}, gate.WALCheck{Refusal: "unknown"}, gate.WALCheck{Refusal: "behind", Behind: true}
	for _, c := range []struct {
		wal      gate.WALCheck
		verified bool
		blocker  string
		status   int
		reason   string
	}{
		{complete, true, "", http.StatusOK, ""},
		{complete, false, "", http.StatusServiceUnavailable, reasonEtcdUnverified},
		{complete, true, "differs", http.StatusConflict, "differs"},
		{unknown, false, "differs", http.StatusConflict, "differs"},
		{unknown, true, "", http.StatusServiceUnavailable, "unknown"},
		{behind, true, "", http.StatusConflict, "behind"},
		{behind, false, "", http.StatusConflict, "behind"},
	} {
		if status, reason := decideMayLead(c.wal, c.verified, c.blocker); status != c.status || reason != c.reason {
			t.Errorf("%+v: got %d %q", c, status, reason)
		}
	}
}
