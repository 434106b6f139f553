package pgbackrest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
)

func TestDecideArchiveIdle(t *testing.T) {
	at := time.Date(2026, 12, 21, 14, 0, 0, 0, time.UTC)
	listing := func(times ...time.Time) Archive {
		a := Archive{Segments: map[wal.Segment]time.Time{}}
		for i, archived := range times {
			a.Segments[wal.Segment{Timeline: 1, File: uint32(7 + i)}] = archived
		}
		return a
	}
	first := listing(at)
	for _, tc := range []struct {
		name          string
		last          Archive
		now           time.Time
		watched, wait time.Duration
		err           string
	}{
		{name: "it was silent for an hour", last: first, now: at.Add(time.Hour)},
		{name: "it was written to half a minute ago", last: first, now: at.Add(30 * time.Second),
			wait: IdleTimeout - 30*time.Second},
		{name: "the store's clock is ahead", last: first, now: at.Add(-time.Hour), wait: IdleTimeout},
		{name: "a future date ends no later", last: first, now: at.Add(-time.Hour), watched: IdleTimeout},
		{name: "it is empty", last: listing(), now: at},
		{name: "another file has arrived", last: listing(at, at.Add(time.Minute)),
			now: at.Add(time.Hour), err: "000000010000000000000008 arrived at 2026-12-21 14:01:00+00"},
		{name: "a file has arrived after one with a future date", last: listing(at, at.Add(-time.Hour)),
			now: at.Add(-time.Hour), err: "000000010000000000000008 arrived"},
	} {
		wait, err := (IdleWatch{First: first}).decideIdle(tc.last, tc.now, tc.watched)
		if wait != tc.wait || (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
			t.Errorf("%s: wait %s, %v", tc.name, wait, err)
		}
	}
}

func TestIdlePrimaryCountsAsWriter(t *testing.T) {
	now := time.Now()
	first := Archive{Alive: now.Add(-time.Minute)}
	if wait, err := (IdleWatch{First: first}).decideIdle(first, now, 0); err != nil || wait != IdleTimeout-time.Minute {
		t.Errorf("a minute after the last mark: wait %s, %v", wait, err)
	}
	if _, err := (IdleWatch{First: first}).decideIdle(Archive{Alive: now}, now, time.Hour); err == nil {
		t.Error("a new mark does not stop the recovery")
	}
}

func TestOwnWALIsNoOtherWriter(t *testing.T) {
	now := time.Now()
	w := IdleWatch{IsOwn: func(s wal.Segment) bool { return s.File == 7 }}
	for file, want := range map[uint32]error{7: nil, 8: ErrOtherWriter} {
		if _, err := w.decideIdle(Archive{Segments: map[wal.Segment]time.Time{{File: file}: now}}, now, 0); !errors.Is(err, want) {
			t.Errorf("file %d: got %v, want %v", file, err, want)
		}
	}
}
