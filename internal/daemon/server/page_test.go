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

func TestGuests(t *testing.T) {
	now := time.Now()
	addr := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }
	var g guests
	for i := range guestsKnown {
		g.note(addr(i), now)
	}
	g.note(addr(guestsKnown), now)
	if !g.knows(addr(0), now) || g.knows(addr(guestsKnown), now) {
		t.Error("the guests are not the first that came")
	}
	later := now.Add(guestStays + time.Second)
	g.note(addr(guestsKnown), later)
	if g.knows(addr(0), later) || !g.knows(addr(guestsKnown), later) || len(g.seen) != 1 {
		t.Errorf("%d guests stay", len(g.seen))
	}
}

func TestPageLinks(t *testing.T) {
	now := time.Now()
	var o openLinks
	link := openLink{api.Caller{Name: "anna", Operator: true}, now.Add(pageLinkLife)}
	for i := range pageLinks {
		if err := o.add(fmt.Sprint(i), link, now); err != nil {
			t.Fatal(err)
		}
	}
	if err := o.add("more", link, now); !errors.Is(err, cluster.ErrTooManyAttempts) {
		t.Errorf("one link too many: %v", err)
	}
	if c, ok := o.take("0", now); !ok || c.Name != "anna" || !c.Operator {
		t.Errorf("a link opens as %+v, %v", c, ok)
	}
	for what, take := range map[string]struct {
		key string
		at  time.Time
	}{"used": {"0", now}, "too old": {"1", now.Add(pageLinkLife)}, "unknown": {"more", now}, "no key": {"", now}} {
		if c, ok := o.take(take.key, take.at); ok {
			t.Errorf("a link that is %s opens as %+v", what, c)
		}
	}
	if err := o.add("later", link, now.Add(time.Hour)); err != nil || len(o.all) != 1 {
		t.Errorf("%d links are kept, %v", len(o.all), err)
	}
}

// TestServePage: who has a session keeps the connection, and a place among guests.
func TestServePage(t *testing.T) {
	s := bare(t)
	ask := func(from, session string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, "https://n1:8432/", nil)
		r.RemoteAddr = from + ":4711"
		if session != "" {
			r.AddCookie(&http.Cookie{Name: api.SessionCookie, Value: session})
		}
		w := httptest.NewRecorder()
		s.servePage(w, r)
		return w
	}
	if got := ask("10.0.0.1", "").Code; got != http.StatusNotFound {
		t.Errorf("without a page: %d", got)
	}
	s.Page = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	session, err := s.SignSession(api.Caller{Name: "admin"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		from, session string
		guest         bool
	}{{"10.0.0.1", "", false}, {"10.0.0.2", "forged", false}, {"10.0.0.3", session, true}} {
		closes := ask(tc.from, tc.session).Header().Get("Connection") == "close"
		if is := s.whoConnects(netip.MustParseAddr(tc.from)) == guest; is != tc.guest || closes == tc.guest {
			t.Errorf("with session %.10q: a guest %v, the connection ends %v", tc.session, is, closes)
		}
	}
}
