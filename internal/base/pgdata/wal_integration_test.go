//go:build integration || full

package pgdata_test

import (
	"os"
	"testing"

	"pgha/internal/base/pgdata"
	"pgha/tests/kit/must"
)

func TestWALOfCrashedPrimary(t *testing.T) { testCrashedPrimary(t, 1) }

func testCrashedPrimary(t *testing.T, segmentMB uint64) {
	s := newPrimary(t, segmentMB)
	checkpoint := s.position(t, "(pg_control_checkpoint()).checkpoint_lsn")
	first := s.commit(t, 0)
	s.SQL(t, "postgres", "SELECT pg_switch_wal()")
	last := s.commit(t, 4)
	switched := last
	switched.lsn = (s.position(t, "pg_switch_wal()")/s.segmentSize + 1) * s.segmentSize
	s.crash()
	middle := last.lsn - 3*s.segmentSize
	missesQuickly := func(t *testing.T, c server) {
		if pgdata.SegmentsReach(c.path(""), 1, last.lsn) {
			t.Error("the quick check overlooks the gap")
		}
	}
	s.expect(t, "up to the end of a switched segment", switched, hasRow)
	s.expect(t, "no checkpoint", last, fails, removeSegment(1, checkpoint))
	s.expect(t, "gap after the row", first, hasRow, removeSegment(1, middle))
	s.expect(t, "missing segment", last, lacksRow, removeSegment(1, middle), missesQuickly)
	s.expect(t, "truncated segment", last, lacksRow, truncateSegment(middle), missesQuickly)
	s.expect(t, "zeroed segment", last, lacksRow, zero(middle, s.segmentSize))
	s.expect(t, "zeroed page", last, lacksRow, zero(middle, 8192))
	s.expect(t, "zeroed sector", last, lacksRow, zero(middle|4096, 512))
	s.expect(t, "recycled segment", last, lacksRow, func(t *testing.T, c server) {
		old, err := os.ReadFile(c.segment(1, checkpoint))
		must.Succeed(t, err)
		must.Succeed(t, os.WriteFile(c.segment(1, middle), old, 0o600))
	})
	first.lsn = middle - middle%8192
	s.expect(t, "flush position inside a record", first, hasRow, zero(middle, 8192))
}
