package pgprogress

import "testing"

func TestParseRole(t *testing.T) {
	for title, want := range map[string]string{
		"postgres: checkpointer": "checkpointer",
		"postgres: shop: checkpointer performing shutdown checkpoint":  "checkpointer",
		"postgres: shop: startup recovering 000000010000000000000003":  "startup",
		"postgres: shop: startup waiting for 000000010000000000000003": "startup",
		"postgres: shop: walreceiver streaming 0/3000148":              "walreceiver",
		"postgres: shop: logger":                                       "logger",
		"postgres: shop: logger app 192.0.2.1(4711) idle":              otherRole,
		"postgres: startup: background writer":                         otherRole,
		"/usr/lib/postgresql/17/bin/postgres":                          "",
	} {
		if got := parseRole(title); got != want {
			t.Errorf("%q has the role %q, want %q", title, got, want)
		}
	}
}

func TestFollow(t *testing.T) {
	for name, c := range map[string]struct {
		work     func(sample int) Work
		advances bool
	}{
		"a long recovery":  {func(i int) Work { return Work{Kind: Recovery, PID: 7, Steps: uint64(i)} }, true},
		"a stuck recovery": {func(int) Work { return Work{Kind: Recovery, PID: 7, Steps: 3} }, false},
		"a crash loop":     {func(i int) Work { return Work{Kind: Recovery, PID: i / 5, Steps: uint64(i%5 + 1)} }, false},
		"no work":          {func(int) Work { return Work{} }, false},
	} {
		var work Work
		var advances bool
		probe := Follow(func() Work { return work })
		for i := range 1000 {
			work = c.work(i)
			advances = probe(t.Context())
		}
		if advances != c.advances {
			t.Errorf("%s: the last sample counts as progress: %t", name, advances)
		}
	}
}
