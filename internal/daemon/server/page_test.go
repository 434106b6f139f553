package server

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestSessionAddrs(t *testing.T) {
	now := time.Now()
	addr := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }
	var g sessionAddrs
	for i := range maxSessionAddrs {
		g.add(addr(i), now)
	}
	g.add(addr(maxSessionAddrs), now)
	if !g.contains(addr(0), now) || g.contains(addr(maxSessionAddrs), now) {
		t.Error("the guests are not the first that came")
	}
	later := now.Add(sessionAddrTTL + time.Second)
	g.add(addr(maxSessionAddrs), later)
	if g.contains(addr(0), later) || !g.contains(addr(maxSessionAddrs), later) || len(g.lastSeen) != 1 {
		t.Errorf("%d guests stay", len(g.lastSeen))
	}
}

func TestPageLinks(t *testing.T) {
	now := time.Now()
	var o pendingLinks
	link := pendingLink{api.Caller{Name: "anna", Operator: true}, now.Add(pageLinkTTL)}
	for i := range maxPageLinks {
		if err := o.add(fmt.Sprint(i), link, now); err != nil {
			t.Fatal(err)
		}
	}
	if err := o.add("more", link, now); !errors.Is(err, cluster.ErrTooManyAttempts) {
		t.Errorf("one link too many: %v", err)
	}
	if c, ok := o.redeem("0", now); !ok || c.Name != "anna" || !c.Operator {
		t.Errorf("a link opens as %+v, %v", c, ok)
	}
	for name, tc := range map[string]struct {
		key string
		at  time.Time
	}{"used": {"0", now}, "too old": {"1", now.Add(pageLinkTTL)}, "unknown": {"more", now}, "no key": {"", now}} {
		if c, ok := o.redeem(tc.key, tc.at); ok {
			t.Errorf("a link that is %s opens as %+v", name, c)
		}
	}
	if err := o.add("later", link, now.Add(time.Hour)); err != nil || len(o.byKey) != 1 {
		t.Errorf("%d links are kept, %v", len(o.byKey), err)
	}
}

// A client with a session keeps its connection and gets the session connection limits.
func TestServePage(t *testing.T) {
	s := newTestServer(t)
	get := func(from, session string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, "https://n1:8432/", nil)
		r.RemoteAddr = from + ":4711"
		if session != "" {
			r.AddCookie(&http.Cookie{Name: api.SessionCookie, Value: session})
		}
		w := httptest.NewRecorder()
		s.servePage(w, r)
		return w
	}
	if got := get("10.0.0.1", "").Code; got != http.StatusNotFound {
		t.Errorf("without a page: %d", got)
	}
	s.Page = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	session, err := s.SignSession(api.Caller{Name: "admin"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		from, session string
		loggedIn      bool
	}{{"10.0.0.1", "", false}, {"10.0.0.2", "forged", false}, {"10.0.0.3", session, true}} {
		closes := get(tc.from, tc.session).Header().Get("Connection") == "close"
		if got := s.classifySource(netip.MustParseAddr(tc.from)) == classSession; got != tc.loggedIn || closes == tc.loggedIn {
			t.Errorf("with session %.10q: a guest %v, the connection ends %v", tc.session, got, closes)
		}
	}
}
