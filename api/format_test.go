package api

import (
	"testing"
	"time"
)

func TestDateText(t *testing.T) {
	now := time.Now()
	at := now.Add(60*24*time.Hour + time.Hour)
	if got, want := DateText(at, now), at.Local().Format(time.DateOnly)+" (60 days)"; got != want {
		t.Errorf("dateText = %q, want %q", got, want)
	}
}

func TestEventLine(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6e6, time.Local)
	for _, tc := range []struct {
		e    Event
		want string
	}{
		{Event{At: at, Kind: EventRole, Subject: "n1", Actor: "pgha", Text: "n1 is the primary"},
			"2026-01-02 03:04:05.006  role        n1            n1 is the primary (pgha)"},
		{Event{At: at, Kind: EventConfig, Actor: "root@n1", Text: "a\x1b[2Jb\u009bc"},
			"2026-01-02 03:04:05.006  config      -             a [2Jb c (root@n1)"},
	} {
		if got := tc.e.Line(); got != tc.want {
			t.Errorf("%q, want %q", got, tc.want)
		}
	}
}

func TestPlanString(t *testing.T) {
	p := Plan{Title: "Make the indexes of a\n  b again", Steps: []string{"One\x1b[2J."}, Warning: "It takes long."}
	if got, want := p.String(), "Make the indexes of a   b again:\n  One [2J.\n  Warning: It takes long.\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
