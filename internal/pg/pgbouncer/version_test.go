package pgbouncer

import "testing"

func TestFeaturesOfVersions(t *testing.T) {
	type features struct{ intervalStyle, peering, prepared bool }
	for version, want := range map[string]features{
		"":                     {},
		"unknown":              {},
		"1.9":                  {},
		"1.18.0":               {},
		"1.20.1":               {intervalStyle: true},
		"1.21.0":               {intervalStyle: true, peering: true},
		"1.22.0-1build4":       {true, true, true},
		"1.24.1\nlibevent 2.1": {true, true, true},
		"2.0":                  {true, true, true},
	} {
		if got := (features{TracksIntervalStyle(version), HasPeering(version), TracksPreparedStatements(version)}); got != want {
			t.Errorf("%q: %+v, want %+v", version, got, want)
		}
	}
}
