package gatekeeper

import (
	"testing"

	"pgha/internal/pg/postgres"
)

func TestDecideUnblock(t *testing.T) {
	const small, large = 10 << 20, maxReaderBacklog + 1
	for o, want := range map[backlogObservation]bool{
		{backlog: small, candidate: true}:                        false,
		{backlog: large, candidate: true}:                        true,
		{backlog: large}:                                         false,
		{backlog: large, candidate: true, delayConfigured: true}: false,
		{backlog: small, candidate: true, primarySilent: true}:   true,
		{backlog: 100, candidate: true, primarySilent: true}:     false,
		{backlog: small, successor: true, delayConfigured: true}: true,
	} {
		if got := decideUnblock(o); (got != "") != want {
			t.Errorf("%+v: reason %q, want one: %v", o, got, want)
		}
	}
}

func TestIsCaughtUp(t *testing.T) {
	for r, want := range map[postgres.Replay]bool{
		{Received: 300, Replayed: 200}:                true,
		{Received: 300, Replayed: 150}:                false,
		{Received: 200, Replayed: 100}:                true, // an incomplete record
		{Received: 200, Replayed: 100, Blocked: true}: false,
		{Received: 1 << 30, Replayed: 200}:            false,
	} {
		if got := isCaughtUp(postgres.Replay{Replayed: 100}, r, 200); got != want {
			t.Errorf("%+v: %v, want %v", r, got, want)
		}
	}
}
