package inplace

import (
	"path/filepath"
	"testing"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/restoretest"
)

func TestDecideComplete(t *testing.T) {
	const size = wal.DefaultSegmentSize
	stopped := pgdata.Control{Checkpoint: "0/9000028", Timeline: 2, SegmentSize: size}
	for name, tc := range map[string]struct {
		to       target.Target
		timeline uint32
		lastFile uint64
		refused  bool
	}{
		"all WAL":              {timeline: 2, lastFile: 8},
		"the last file lacks":  {timeline: 2, lastFile: 7, refused: true},
		"another timeline":     {timeline: 1, lastFile: 8, refused: true},
		"a target in the past": {to: target.Target{Point: "p"}, timeline: 1, lastFile: 3},
	} {
		c := selection.Candidate{History: selection.History{Timeline: tc.timeline}, WALEnd: (tc.lastFile - 1) * size}
		plan := selection.Plan{To: tc.to, Candidates: []selection.Candidate{c}}
		if err := checkLastWALArchived(plan, stopped); (err != nil) != tc.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnreadableArchiveStatusIsNotEmpty(t *testing.T) {
	live := t.TempDir()
	restoretest.MakeUnreadable(t, filepath.Join(live, datadirs.WALDir, "archive_status"))
	if pushPendingWAL(t.Context(), nil, live) == nil {
		t.Error("all WAL counts as archived")
	}
}
