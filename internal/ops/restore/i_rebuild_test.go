package restore

import (
	"path/filepath"
	"testing"

	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

func TestDecideComplete(t *testing.T) {
	const size = pgbackrest.DefaultSegmentSize
	stopped := pgtool.Control{Checkpoint: "0/9000028", Timeline: 2, SegmentSize: size}
	for name, tc := range map[string]struct {
		to       Target
		timeline uint32
		lastFile uint64
		refused  bool
	}{
		"all WAL":              {timeline: 2, lastFile: 8},
		"the last file lacks":  {timeline: 2, lastFile: 7, refused: true},
		"another timeline":     {timeline: 1, lastFile: 8, refused: true},
		"a target in the past": {to: Target{Point: "p"}, timeline: 1, lastFile: 3},
	} {
		c := candidate{history: history{timeline: tc.timeline}, walEnd: (tc.lastFile - 1) * size}
		if err := checkLastWALArchived(recoveryPlan{to: tc.to, candidates: []candidate{c}}, stopped); (err != nil) != tc.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnreadableArchiveStatusIsNotEmpty(t *testing.T) {
	live := t.TempDir()
	makeUnreadable(t, filepath.Join(live, walDir, "archive_status"))
	if pushPendingWAL(t.Context(), nil, live) == nil {
		t.Error("all WAL counts as archived")
	}
}
