package api

import (
	"encoding/json"
	"net/url"
	"reflect"
	"testing"
)

// The requester always ends up with the full report, and receives the stable fields only when they have changed.
func TestReportDeltaRoundTrip(t *testing.T) {
	first := Report{Name: "n1", Certs: []CertReport{{Serial: "1"}}, Packages: map[string]string{"plpgsql": "postgresql-15"}}
	later, renewed, bare := first, first, Report{Name: "n1"}
	later.Problems, renewed.Certs = []string{"disk nearly full"}, []CertReport{{Serial: "2"}}
	var cached Recent
	for _, step := range []struct {
		name  string
		sent  Recent
		short bool
	}{
		{"the first", NewRecent(first), false},
		{"another problem", NewRecent(later), true},
		{"the same again", NewRecent(later), true},
		{"a new certificate", NewRecent(renewed), false},
		{"nothing lasting any more", NewRecent(bare), false},
		{"of a version without digests", Recent{Report: first}, false},
		{"its next", Recent{Report: first}, false},
	} {
		reqURL, err := url.Parse(cached.Next())
		if err != nil || reqURL.Path != PathNode || !reqURL.Query().Has("recent") {
			t.Fatalf("%s: asked for at %s: %v", step.name, cached.Next(), err)
		}
		wire, err := json.Marshal(step.sent.For(reqURL.Query()))
		if err != nil {
			t.Fatal(err)
		}
		var resp Recent
		if err := json.Unmarshal(wire, &resp); err != nil {
			t.Fatal(err)
		}
		if resp.Short != step.short || step.short && (resp.Certs != nil || resp.Packages != nil) {
			t.Errorf("%s: sent %s, want short: %t", step.name, wire, step.short)
		}
		if cached = cached.Then(resp); !reflect.DeepEqual(cached, step.sent) {
			t.Errorf("%s: has %+v, want %+v", step.name, cached, step.sent)
		}
	}
	if got := NewRecent(first).For(url.Values{"recent": {"1"}}); got.Short {
		t.Error("a version without digests is sent a short report")
	}
}
