package main

import (
	"strings"
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 1, 31, 15, 30, 0, 0, time.Local)
	for s, want := range map[string]time.Time{
		"": {}, "2h": now.Add(-2 * time.Hour), "15:04": time.Date(2026, 1, 31, 15, 4, 0, 0, time.Local),
		"03:04:05": time.Date(2026, 1, 31, 3, 4, 5, 0, time.Local), "2026-01-30": time.Date(2026, 1, 30, 0, 0, 0, 0, time.Local),
		"2026-01-30 03:04":        time.Date(2026, 1, 30, 3, 4, 0, 0, time.Local),
		"2026-01-30T03:04:05Z":    time.Date(2026, 1, 30, 3, 4, 5, 0, time.UTC),
		"2026-01-30 03:04:05 UTC": time.Date(2026, 1, 30, 3, 4, 5, 0, time.UTC),
		"2026-01-30 04:04:05+01":  time.Date(2026, 1, 30, 3, 4, 5, 0, time.UTC),
		"7d":                      now.Add(-7 * 24 * time.Hour),
	} {
		if got, err := parseTime("until", s, now); err != nil || !got.Equal(want) {
			t.Errorf("%q is %s, %v, want %s", s, got, err, want)
		}
	}
	for _, s := range []string{"yesterday", "-2h", "25:00"} {
		if _, err := parseTime("until", s, now); err == nil || !strings.Contains(err.Error(), "--until") {
			t.Errorf("%q: error %v", s, err)
		}
	}
}
