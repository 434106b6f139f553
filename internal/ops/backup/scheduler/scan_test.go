package scheduler

import (
	"testing"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestScanWithoutConfigurationBlamesNoRepository(t *testing.T) {
	n, s := newNode(&backuptest.Engine{RepoErr: &pgbackrest.Error{Code: fileMissingCode, Message: "unable to open missing file"}}, -1)
	n.Paths.Lib = t.TempDir()
	var rs repoState
	s.scanIfDue(t.Context(), &rs, settings.Stored{On: true})
	if rs.status.Away || rs.status.Problem != "" || !rs.scanFailed || !rs.lastScan.IsZero() {
		t.Errorf("got %+v", rs)
	}
}
