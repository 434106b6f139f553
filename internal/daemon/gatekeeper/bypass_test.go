package gatekeeper

import (
	"slices"
	"testing"
)

func TestDecideBypass(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*bypassObservation)
		want   []uint16
	}{
		"primary":         {func(*bypassObservation) {}, []uint16{5432, 5434}},
		"no direct port":  {func(o *bypassObservation) { o.direct = 0 }, []uint16{5432}},
		"pooler":          {func(o *bypassObservation) { o.pooled = true }, []uint16{5434}},
		"off":             {func(o *bypassObservation) { o.enabled = false }, nil},
		"not the primary": {func(o *bypassObservation) { o.serving = false }, nil},
		"before it stops": {func(o *bypassObservation) { o.paused = true }, nil},
	} {
		o := bypassObservation{enabled: true, serving: true, readWrite: 5432, direct: 5434}
		c.change(&o)
		if got := decideBypass(o); !slices.Equal(got, c.want) {
			t.Errorf("%s: ports %v, want %v", name, got, c.want)
		}
	}
}

func TestDecidePooledBypass(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*bypassObservation)
		want   []uint16
	}{
		"primary":         {func(*bypassObservation) {}, []uint16{5432, 5443}},
		"being promoted":  {func(o *bypassObservation) { o.serving = false }, []uint16{5432}},
		"before it stops": {func(o *bypassObservation) { o.paused = true }, []uint16{5432}},
		"not the primary": {func(o *bypassObservation) { o.leased, o.serving = false, false }, nil},
		"off":             {func(o *bypassObservation) { o.enabled = false }, nil},
		"needs HAProxy":   {func(o *bypassObservation) { o.poolerMayBypass = false }, nil},
	} {
		o := bypassObservation{enabled: true, pooled: true, poolerMayBypass: true, leased: true, serving: true, readWrite: 5432}
		c.change(&o)
		if got := decidePooledBypass(o); !slices.Equal(got, c.want) {
			t.Errorf("%s: ports %v, want %v", name, got, c.want)
		}
	}
}
