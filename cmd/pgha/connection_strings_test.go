package main

import (
	"testing"

	"pgha/internal/model/cluster"
)

func TestConnectTimeoutOutlastsFailover(t *testing.T) {
	want := map[string]int{"fast": 5, "instant": 5, "steady": 15, "wide": 30}
	for _, profile := range cluster.Profiles {
		if got := connectTimeoutSeconds(profile); got != want[profile] {
			t.Errorf("%s: %d s, want %d", profile, got, want[profile])
		}
	}
}
