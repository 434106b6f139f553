package gatekeeper

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"pgha/internal/node/datasafety"
)

// A launcher may rewind after 200, and after 404, which it takes for an older daemon.
func TestRewindCheckStatus(t *testing.T) {
	for _, tc := range []struct {
		name, query string
		action      datasafety.Action
		err         error
		want        int
	}{
		{"a rewind", "occasion=diverged", datasafety.Rewind, nil, http.StatusOK},
		{"kept data", "occasion=diverged", datasafety.MoveAside, nil, http.StatusOK},
		{"a refusal", "occasion=diverged", datasafety.Stay, nil, http.StatusConflict},
		{"no verdict", "occasion=diverged", "", errors.New("no quorum"), http.StatusServiceUnavailable},
		{"a rewind under the launcher of 0.5.0", "", datasafety.Rewind, nil, http.StatusOK},
		{"kept data under the launcher of 0.5.0", "", datasafety.MoveAside, nil, http.StatusConflict},
		{"a copy under the launcher of 0.5.0", "", datasafety.Replace, nil, http.StatusConflict},
	} {
		k := newKeeper()
		k.deps.CheckRewind = func(context.Context, url.Values) (datasafety.Verdict, error) {
			return datasafety.Verdict{Action: tc.action}, tc.err
		}
		w := httptest.NewRecorder()
		k.serveRewindCheck(w, httptest.NewRequest(http.MethodGet, "/v1/rewind?"+tc.query, nil))
		if w.Code != tc.want || w.Code == http.StatusOK && !strings.HasPrefix(w.Body.String(), string(tc.action)) {
			t.Errorf("%s: %d %q, want %d", tc.name, w.Code, w.Body, tc.want)
		}
	}
}

// A launcher starts PostgreSQL only after 200.
func TestReplayCheckStatus(t *testing.T) {
	for _, tc := range []struct {
		obstacle string
		err      error
		want     int
	}{
		{"", nil, http.StatusOK}, {"a copied database", nil, http.StatusConflict},
		{"", datasafety.ErrChecking, http.StatusAccepted}, {"", errors.New("no primary"), http.StatusServiceUnavailable},
	} {
		k := newKeeper()
		k.deps.CheckReplay = func(context.Context) (string, error) { return tc.obstacle, tc.err }
		w := httptest.NewRecorder()
		k.serveReplayCheck(w, httptest.NewRequest(http.MethodGet, "/v1/replay", nil))
		if w.Code != tc.want {
			t.Errorf("%+v: got %d", tc, w.Code)
		}
	}
}
