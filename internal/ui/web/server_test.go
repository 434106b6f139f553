package web

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// browser is a test client that stores cookies and follows no redirects.
type browser struct {
	t *testing.T
	s *Server

	cookie *http.Cookie
	header map[string]string
}

func (b *browser) send(r *http.Request) (int, string, http.Header) {
	b.t.Helper()
	r.Host = "10.0.0.11:8432"
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	for k, v := range b.header {
		r.Header.Set(k, v)
	}
	w := httptest.NewRecorder()
	b.s.ServeHTTP(w, r)
	for _, c := range (&http.Response{Header: w.Header()}).Cookies() {
		if c.Name == api.SessionCookie {
			if !c.Secure || !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || c.Path != "/" || c.Domain != "" {
				b.t.Errorf("the cookie is open to others: %s", c)
			}
			b.cookie = c
			if c.MaxAge < 0 {
				b.cookie = nil
			}
		}
	}
	return w.Code, w.Body.String(), w.Header()
}

func (b *browser) get(path string) (int, string, http.Header) {
	b.t.Helper()
	return b.send(httptest.NewRequest(http.MethodGet, path, nil))
}

func (b *browser) post(path string, form url.Values) (int, string, http.Header) {
	b.t.Helper()
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return b.send(r)
}

// csrfToken extracts the token from a page's forms.
func (b *browser) csrfToken(page string) string {
	b.t.Helper()
	_, rest, ok := strings.Cut(page, `name="token" value="`)
	token, _, _ := strings.Cut(rest, `"`)
	if !ok || len(token) < 32 {
		b.t.Fatalf("the page has no token: %s", page)
	}
	return token
}

func newBrowser(t *testing.T, f *fakeDaemon) *browser {
	t.Helper()
	return &browser{t: t, s: newTestServer(t, f)}
}

func TestAnonymousSeesOnlyLogin(t *testing.T) {
	f := &fakeDaemon{status: healthy()}
	b := newBrowser(t, f)
	for _, path := range []string{"/", "/page/history", "/page/do/switchover", "/page/runs/x"} {
		if code, text, r := b.get(path); code != http.StatusSeeOther ||
			!strings.HasPrefix(r.Get("Location"), "/page/login") || strings.Contains(text, "orders") {
			t.Errorf("%s answers a stranger with %d %s", path, code, text)
		}
	}
	for _, path := range []string{"/page/do/switchover", "/page/logout"} {
		if code, text, _ := b.post(path, url.Values{"node": {"n2"}, "seen": {"n1"}}); code != http.StatusSeeOther {
			t.Errorf("%s answers a stranger with %d %s", path, code, text)
		}
	}
	if code, text, _ := b.post("/page/view", nil); code != http.StatusForbidden || strings.Contains(text, "orders") {
		t.Errorf("another site's page gets %d %s", code, text)
	}
	if f.statusCalls != 0 || len(f.operations) != 0 {
		t.Errorf("strangers had the daemon asked %d times, and %v done", f.statusCalls, f.operations)
	}
}

func TestSecurityHeaders(t *testing.T) {
	b := newBrowser(t, &fakeDaemon{status: healthy()})
	b.header = map[string]string{"X-Certificate": "root@n1"}
	for _, path := range []string{"/", "/page/login", "/page/nothing", "/page/history"} {
		_, _, r := b.get(path)
		csp := r.Get("Content-Security-Policy")
		for _, want := range []string{"default-src 'none'", "script-src 'self';", "style-src 'self';", "frame-ancestors 'none'",
			"form-action 'self'", "connect-src 'self' https://10.0.0.11:8432 https://10.0.0.12:8432"} {
			if !strings.Contains(csp, want) {
				t.Errorf("%s: the policy %q lacks %q", path, csp, want)
			}
		}
		if r.Get("Cache-Control") != "no-store" || r.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %v", path, r)
		}
	}
	ipv6 := healthy()
	ipv6.Members[1].Addr, ipv6.Members[1].API = netip.MustParseAddr("fd00::12"), "[fd00::12]:8432"
	b6 := newBrowser(t, &fakeDaemon{status: ipv6})
	b6.header = b.header
	_, _, r := b6.get("/")
	if csp := r.Get("Content-Security-Policy"); !strings.Contains(csp, "connect-src 'self' https:;") {
		t.Errorf("with IPv6: the policy is %q", csp)
	}
	_, page, _ := b.get("/")
	for _, part := range strings.Split(page, `"`) {
		if !strings.HasPrefix(part, "/page/assets/") {
			continue
		}
		if code, _, r := b.get(part); code != http.StatusOK ||
			!strings.Contains(r.Get("Cache-Control"), "immutable") || r.Get("Content-Type") == "" {
			t.Errorf("%s: %d %v", part, code, r)
		}
	}
	// The CSP would block these.
	for _, forbidden := range []string{"<script>", " style=", " onclick=", "http://"} {
		if strings.Contains(page, forbidden) {
			t.Errorf("the page has %q", forbidden)
		}
	}
}

func TestLogin(t *testing.T) {
	for name, tc := range map[string]struct {
		user, password, to string
		header             map[string]string
		code               int
		wantText           string // redirect target, or text on the page
	}{
		"right":                         {"admin", password, "", nil, 303, "/"},
		"right, back to where it began": {"admin", password, "/page/do/switchover", nil, 303, "/page/do/switchover"},
		"right, lured elsewhere":        {"admin", password, "//evil.example/page/", nil, 303, "/"},
		"right, lured by another way":   {"admin", password, "/page//evil.example", nil, 303, "/"},
		"wrong password":                {"admin", "guess", "", nil, 401, "The user or the password is wrong."},
		"wrong user":                    {"root", password, "", nil, 401, "The user or the password is wrong."},
		"nothing":                       {"", "", "", nil, 401, "The user or the password is wrong."},
		"from another site":             {"admin", password, "", map[string]string{"Sec-Fetch-Site": "cross-site"}, 400, "Try again"},
		"far too long":                  {"admin", strings.Repeat("x", 1<<20), "", nil, 400, "Try again"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBrowser(t, &fakeDaemon{status: healthy()})
			b.header = tc.header
			code, text, r := b.post("/page/login", url.Values{"user": {tc.user}, "password": {tc.password}, "to": {tc.to}})
			if code != tc.code || code == 303 && r.Get("Location") != tc.wantText || code != 303 && !strings.Contains(text, tc.wantText) {
				t.Fatalf("%d %s", code, text)
			}
			if (b.cookie != nil) != (code == 303) {
				t.Errorf("the session is %v", b.cookie)
			}
			if strings.Contains(text, password) || strings.Contains(text, "guess") {
				t.Error("the answer repeats the password")
			}
			if code, text, _ := b.get("/"); b.cookie != nil && (code != 200 || !strings.Contains(text, "orders")) {
				t.Errorf("after the login: %d %s", code, text)
			}
		})
	}
}

// TestLoginLink checks that a valid link starts an operator session and an invalid link starts none.
func TestLoginLink(t *testing.T) {
	b := newBrowser(t, &fakeDaemon{status: healthy()})
	if code, text, _ := b.get("/page/enter?key=bad"); code != http.StatusForbidden ||
		!strings.Contains(text, "pgha page") || b.cookie != nil {
		t.Errorf("a wrong link: %d %s", code, text)
	}
	if code, _, _ := b.get("/page/enter?key=good"); code != http.StatusSeeOther || b.cookie == nil {
		t.Errorf("a link: %d", code)
	}
	if _, text, _ := b.get("/page/do/reload"); !strings.Contains(text, "<form method=\"post\" action=\"/page/do/reload\"") {
		t.Errorf("an operator cannot reload: %s", text)
	}
}

// TestActions posts valid and invalid action requests.
func TestActions(t *testing.T) {
	validForm := url.Values{"node": {"n2"}, "seen": {"n1"}}
	with := func(k, v string) url.Values {
		out := url.Values{"node": {"n2"}, "seen": {"n1"}}
		out.Set(k, v)
		return out
	}
	witness := healthy()
	witness.SeenBy = "witness"
	for name, tc := range map[string]struct {
		status      api.Status
		loginMethod string
		action      string
		form        url.Values
		header      map[string]string
		code        int
		wantText    string
		wantOp      string
	}{
		"switchover": {healthy(), "link", "switchover", validForm, nil, 303, "/page/runs/", `switchover {"target":"n2"}`},
		"maintenance": {healthy(), "link", "maintenance-enter", with("reason", " new disk "),
			nil, 303, "/page/runs/", `maintenance {"node":"n2","reason":"new disk"}`},
		"reload": {healthy(), "link", "reload", with("node", ""), nil, 303, "/page/runs/", "reload {}"},
		"by certificate": {healthy(), "certificate", "switchover", validForm,
			nil, 303, "/page/runs/", `switchover {"target":"n2"}`},
		"by password":     {healthy(), "password", "switchover", validForm, nil, 403, "login is read-only", ""},
		"without a token": {healthy(), "link", "switchover", with("token", ""), nil, 403, "Nothing was done", ""},
		"with another's token": {healthy(), "link", "switchover", with("token", strings.Repeat("0", 64)),
			nil, 403, "Nothing was done", ""},
		"from another site": {healthy(), "link", "switchover", validForm,
			map[string]string{"Sec-Fetch-Site": "cross-site"}, 403, "Nothing was done", ""},
		"to a node that there is not": {healthy(), "link", "switchover", with("node", "n9"), nil, 400, "Choose one of n2", ""},
		"to the primary":              {healthy(), "link", "switchover", with("node", "n1"), nil, 400, "Choose one of n2", ""},
		"after a failover":            {healthy(), "link", "switchover", with("seen", "n2"), nil, 409, "has changed since", ""},
		"without a primary":           {primaryDown(), "link", "switchover", with("seen", ""), nil, 200, "There is no primary", ""},
		"on a witness": {witness, "link", "switchover", validForm, nil, 200,
			"https://10.0.0.12:8432/page/do/switchover", ""},
		"what there is not":         {healthy(), "link", "explode", validForm, nil, 404, "no such action", ""},
		"the end of no maintenance": {healthy(), "link", "maintenance-leave", validForm, nil, 200, "No node is in maintenance", ""},
		"with a reason beyond measure": {healthy(), "link", "maintenance-enter", with("reason", strings.Repeat("x", 1<<20)),
			nil, 413, "Nothing was done", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeDaemon{status: tc.status}
			b := newBrowser(t, f)
			switch tc.loginMethod {
			case "link":
				b.get("/page/enter?key=good")
			case "certificate":
				b.header = map[string]string{"X-Certificate": "root@n1"}
			case "password":
				b.post("/page/login", url.Values{"user": {"admin"}, "password": {password}})
			}
			_, page, _ := b.get("/")
			form := url.Values{"token": {b.csrfToken(page)}}
			for k, v := range tc.form {
				form[k] = v
			}
			b.header = tc.header
			code, text, r := b.post("/page/do/"+tc.action, form)
			if code != tc.code || !strings.Contains(text+r.Get("Location"), tc.wantText) {
				t.Fatalf("%d %s", code, text)
			}
			if code == http.StatusSeeOther {
				waitForRun(t, b, r.Get("Location"), "Done.")
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			if got := strings.Join(f.operations, "; "); got != tc.wantOp {
				t.Errorf("done was %q, want %q", got, tc.wantOp)
			}
			if tc.wantOp != "" && f.actor != map[string]string{"link": "anna", "certificate": "root"}[tc.loginMethod] {
				t.Errorf("it was done by %q", f.actor)
			}
		})
	}
}

// waitForRun waits for an operation to finish and checks that its page contains want.
func waitForRun(t *testing.T, b *browser, path, want string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		_, text, _ := b.get(path)
		if strings.Contains(text, "Running since") {
			continue
		}
		if !strings.Contains(text, want) || !strings.Contains(text, "switching over from n1") {
			t.Errorf("the operation has ended with %s", text)
		}
		return
	}
	t.Error("the operation has not ended within a minute")
}

func TestRunOutlivesRequest(t *testing.T) {
	f := &fakeDaemon{status: healthy(), hold: make(chan struct{}),
		opErr: &api.OperationError{Err: errors.New("n2 is not in sync"), Left: "n1 is the primary"}}
	b := newBrowser(t, f)
	b.get("/page/enter?key=good")
	_, page, _ := b.get("/")
	form := url.Values{"token": {b.csrfToken(page)}, "node": {"n2"}, "seen": {"n1"}}
	_, _, r := b.post("/page/do/switchover", form)
	at := r.Get("Location")
	for range maxConcurrentRuns - 1 {
		b.post("/page/do/switchover", form)
	}
	if code, text, _ := b.post("/page/do/switchover", form); code != http.StatusConflict || !strings.Contains(text, "still running") {
		t.Errorf("one operation too many: %d %s", code, text)
	}
	if _, text, _ := b.get(at); !strings.Contains(text, "Running since") {
		t.Errorf("the operation is not shown: %s", text)
	}
	close(f.hold)
	waitForRun(t, b, at, "Failed: n2 is not in sync <br>Current state: n1 is the primary")
	if code, text, _ := b.get("/page/runs/unknown"); code != http.StatusNotFound || !strings.Contains(text, "See the events") {
		t.Errorf("an unknown operation: %d %s", code, text)
	}
}

func TestMemberViewIsReadOnly(t *testing.T) {
	f := &fakeDaemon{status: healthy()}
	b := newBrowser(t, f)
	b.get("/page/enter?key=good")
	_, page, _ := b.get("/")
	_, rest, _ := strings.Cut(page, `data-pass="`)
	pass, _, _ := strings.Cut(rest, `"`)
	if !strings.Contains(page, `data-members="n2=https://10.0.0.12:8432 "`) ||
		!strings.Contains(page, `data-witnesses="witness=https://10.0.0.13:8432 "`) {
		t.Errorf("the page does not know the others: %s", page)
	}
	other := &browser{t: t, s: b.s, header: map[string]string{"Origin": "https://10.0.0.12:8432"}}
	pass = strings.ReplaceAll(pass, "&#39;", "'")
	code, text, r := other.post("/page/view", url.Values{"pass": {pass}})
	if code != http.StatusOK || r.Get("Access-Control-Allow-Origin") != "https://10.0.0.12:8432" || !strings.Contains(text, "Healthy") {
		t.Errorf("a member's page gets %d %s", code, text)
	}
	if strings.Contains(text, `name="token"`) || !strings.Contains(text, `href="https://10.0.0.11:8432/page/do/switchover"`) {
		t.Errorf("a member's page could have something done, or does not lead here: %s", text)
	}
	if code, _, _ := other.post("/page/view", url.Values{"pass": {"x"}}); code != http.StatusForbidden {
		t.Errorf("a wrong pass: %d", code)
	}
	// Used as a session cookie, the view token is still read-only.
	thief := &browser{t: t, s: b.s, cookie: &http.Cookie{Name: api.SessionCookie, Value: pass}}
	_, page, _ = thief.get("/")
	if code, _, _ := thief.post("/page/do/switchover", url.Values{"token": {thief.csrfToken(page)}, "node": {"n2"},
		"seen": {"n1"}}); code != http.StatusForbidden || len(f.operations) > 0 {
		t.Errorf("the pass has done %v", f.operations)
	}
	other.header["Origin"] = "https://evil.example"
	if code, _, r := other.post("/page/view", url.Values{"pass": {pass}}); code != http.StatusForbidden ||
		r.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("another site gets %d", code)
	}
}

func TestStatusErrorPage(t *testing.T) {
	for name, tc := range map[string]struct {
		err      error
		wantText string
	}{
		"an error":  {errors.New("dial unix /run/pgha/pgha.sock"), "cannot determine the cluster"},
		"a refusal": {&cluster.Error{Code: cluster.CodeUnavailable, Message: "this node is starting"}, "This node is starting."},
	} {
		b := newBrowser(t, &fakeDaemon{err: tc.err})
		b.header = map[string]string{"X-Certificate": "root@n1"}
		if code, text, _ := b.get("/"); code != http.StatusServiceUnavailable ||
			!strings.Contains(text, tc.wantText) || strings.Contains(text, "dial unix") {
			t.Errorf("%s: %d %s", name, code, text)
		}
	}
}

func TestDoctorPageIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBrowser(t, &fakeDaemon{status: healthy()})
		b.get("/page/enter?key=good")
		if code, _, _ := b.get("/page/doctor"); code != http.StatusNotFound {
			t.Errorf("without an examiner: %d", code)
		}
		calls := 0
		b.s.checks.check = func(context.Context) ([]Finding, error) {
			calls++
			return []Finding{{Tone: "bad", Nodes: []string{"n1", "n2"}, Found: "the disk is full",
				Why: "Nobody can write.", Command: "df -h", On: []string{"n1"}}}, nil
		}
		for range 2 {
			if code, text, _ := b.get("/page/doctor"); code != http.StatusOK || !strings.Contains(text, "n1, n2: the disk is full") ||
				!strings.Contains(text, "<code>df -h</code>") {
				t.Errorf("%d %s", code, text)
			}
		}
		if _, text, _ := b.get("/"); calls != 1 || !strings.Contains(text, `href="/page/doctor"`) {
			t.Errorf("%d examinations, and the first page is %s", calls, text)
		}
	})
}

func TestConcurrentRequestsShareStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeDaemon{status: healthy()}
		b := newBrowser(t, f)
		b.get("/page/enter?key=good")
		done := make(chan int)
		for range 20 {
			go func() {
				r := httptest.NewRequest(http.MethodGet, "/", nil)
				r.AddCookie(b.cookie)
				w := httptest.NewRecorder()
				b.s.ServeHTTP(w, r)
				done <- w.Code
			}()
		}
		for range 20 {
			if code := <-done; code != http.StatusOK {
				t.Errorf("one got %d", code)
			}
		}
		if f.statusCalls > 5 {
			t.Errorf("the daemon was asked %d times", f.statusCalls)
		}
	})
}
