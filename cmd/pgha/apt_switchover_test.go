package main

import (
	"slices"
	"testing"

	"pgha/api"
)

func TestReplicasWithReplacedFiles(t *testing.T) {
	server := []api.PendingRestart{{Part: api.PartPostgres}}
	s := api.Status{Leader: "n1", Members: []api.MemberStatus{
		{Name: "n1", RestartPending: server}, {Name: "n2", RestartPending: server}, {Name: "n3"},
		{Name: "far", Remote: true, RestartPending: server},
	}}
	if got := replicasWithReplacedFiles(s); !slices.Equal(got, []string{"n2"}) {
		t.Errorf("got %q", got)
	}
	s.Paused = true
	if got := replicasWithReplacedFiles(s); got != nil {
		t.Errorf("in a paused cluster: got %q", got)
	}
}
