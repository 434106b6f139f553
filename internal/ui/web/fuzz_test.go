package web

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"pgha/api"
)

// strictAccess is a fakeDaemon that accepts only goodSession.
type strictAccess struct{ *fakeDaemon }

const goodSession = "good-session"

func (strictAccess) SignSession(api.Caller, time.Duration) (string, error) { return goodSession, nil }

func (strictAccess) VerifySession(token string) (api.Caller, error) {
	if token != goodSession {
		return api.Caller{}, errors.New("unknown")
	}
	return api.Caller{Name: "anna@n1", Admin: true, Operator: true}, nil
}

// FuzzPage requests any page with any cookie, query and form. Anonymous clients must see no cluster data, and only a POST with
// the session's CSRF token may start an operation. TOKEN in a form stands for that token.
func FuzzPage(f *testing.F) {
	const get, post = false, true
	form := "token=TOKEN&node=n2&seen=n1&reason=x"
	for _, path := range []string{"/", "/page/login", "/page/logout", api.PageEnter, "/page/doctor", "/page/history", "/page/view",
		"/page/do/switchover", "/page/do/reload", "/page/do/x", "/page/runs/x", "/page/assets/x/page.css", "/page/../v1/node"} {
		for _, cookie := range []string{"", "x", goodSession} {
			f.Add(get, path, "to=/page/doctor&key=x", cookie, "", "")
			f.Add(post, path, "", cookie, "", form)
			f.Add(post, path, "", cookie, "https://10.0.0.12:8432", "pass="+goodSession)
		}
	}
	for _, body := range []string{"%", "a;b", "user=admin&password=" + password,
		"user=admin&password=wrong&to=//example.com", "token=%00&node=n9", strings.Repeat("a=b&", maxFormSize), "pass=x"} {
		f.Add(post, "/page/login", "", "", "null", body)
		f.Add(post, "/page/do/maintenance-enter", "node=n2", goodSession, "https://example.com", body)
	}
	f.Fuzz(func(t *testing.T, isPost bool, path, query, cookie, origin, body string) {
		daemon := &fakeDaemon{status: healthy()}
		s, err := New(Options{
			Source: daemon, Access: strictAccess{daemon}, Commands: testCommands, Databases: listTestDatabases,
			Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		token := visitor{session: goodSession}.csrfToken()
		body = strings.ReplaceAll(body, "TOKEN", token)
		method := http.MethodGet
		if isPost {
			method = http.MethodPost
		}
		r := httptest.NewRequestWithContext(t.Context(), method, "/", strings.NewReader(body))
		r.URL = &url.URL{Path: path, RawQuery: query}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Cookie", api.SessionCookie+"="+cookie)
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		sent, _ := r.Cookie(api.SessionCookie)
		loggedIn := sent != nil && sent.Value == goodSession
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)

		if w.Code >= 500 {
			t.Errorf("%s %s: %d %s", method, path, w.Code, w.Body)
		}
		if to := w.Header().Get("Location"); strings.HasPrefix(to, "//") || strings.Contains(to, ":") && !strings.HasPrefix(to, "/") {
			t.Errorf("%s %s leads to another host: %q", method, path, to)
		}
		if !loggedIn && !strings.Contains(query+body, goodSession) && strings.Contains(w.Body.String(), daemon.status.Cluster) &&
			!strings.Contains(query+body, daemon.status.Cluster) {
			t.Errorf("%s %s shows a stranger the cluster: %s", method, path, w.Body)
		}
		s.runs.mu.Lock()
		started := len(s.runs.runs)
		s.runs.mu.Unlock()
		if started > 0 && (!isPost || !loggedIn || !strings.Contains(body+query, token)) {
			shown, _ := json.Marshal([]string{path, query, cookie, body})
			t.Errorf("an operation was begun by %s", shown)
		}
	})
}
