package main

import (
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestHasOneAddress(t *testing.T) {
	for name, c := range map[string]struct {
		status        api.Status
		state         config.State
		sanFlag, want bool
	}{
		"only the host's name":   {state: config.State{SANs: []string{"db1"}, Settings: &cluster.Settings{}}},
		"unreadable state":       {},
		"floating address":       {status: api.Status{Floating: []api.Floating{{}}}, want: true},
		"load balancer":          {sanFlag: true, want: true},
		"restored load balancer": {state: config.State{Settings: &cluster.Settings{SANs: []string{"db.example.com"}}}, want: true},
	} {
		if got := hasOneAddress(c.status, c.state, c.sanFlag); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
