package gatekeeper

import (
	"testing"
	"time"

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

		{backlog: small, candidate: true, replayTime: time.Second}: false,
		{backlog: small, candidate: true, replayTime: time.Minute}: true,
		{backlog: small, replayTime: time.Minute}:                  false,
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
		{Received: 200, Replayed: 100, Busy: true}:    false,
		{Received: 200, Replayed: 100, Blocked: true}: false,
		{Received: 1 << 30, Replayed: 200}:            false,
	} {
		if got := isCaughtUp(postgres.Replay{Replayed: 100}, r, 200); got != want {
			t.Errorf("%+v: %v, want %v", r, got, want)
		}
	}
}

func TestConflictTimer(t *testing.T) {
	var timer conflictTimer
	for _, step := range []struct {
		name   string
		ms     int64
		replay postgres.Replay
		reason string
		want   bool
	}{
		{"new conflict", 0, postgres.Replay{Replayed: 1}, reasonBacklog, false},
		{"lasting conflict", 2000, postgres.Replay{Replayed: 1}, reasonBacklog, true},
		{"replay may still sleep", 3000, postgres.Replay{Replayed: 1}, reasonBacklog, false},
		{"second blocker", 4000, postgres.Replay{Replayed: 1}, reasonBacklog, true},
		{"replay has advanced", 6000, postgres.Replay{Replayed: 2}, reasonBacklog, false},
		{"lock", 6001, postgres.Replay{Replayed: 3, BlockedByLock: true}, reasonBacklog, true},
		{"switchover", 6002, postgres.Replay{Replayed: 4}, reasonSuccessor, true},
	} {
		if got := timer.isDue(step.replay, step.reason, time.UnixMilli(step.ms)); got != step.want {
			t.Errorf("%s: due = %t, want %t", step.name, got, step.want)
		}
	}
}
