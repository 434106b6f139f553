package scheduler

import (
	"testing"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestScanWithoutConfigurationBlamesNoRepository(t *testing.T) {
	missing := &pgbackrest.Error{Code: pgbackrest.CodeFileMissing, Message: "unable to open missing file"}
	n, s := newNode(&backuptest.Engine{RepoErr: missing}, -1)
	n.Paths.Lib = t.TempDir()
	var rs repoState
	s.scanIfDue(t.Context(), &rs, settings.Stored{On: true})
	if rs.status.Away || rs.status.Problem != "" || !rs.scanFailed || !rs.lastScan.IsZero() {
		t.Errorf("got %+v", rs)
	}
}
