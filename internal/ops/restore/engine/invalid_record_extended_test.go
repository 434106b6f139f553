//go:build full && extended

package engine

import (
	"context"
	"fmt"
	"testing"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

// The file is damaged before it is archived, so pgBackRest's checksum is correct.
func TestRestoreToTargetRecordsInvalidWAL(t *testing.T) {
	f := restoretest.Start(t)
	f.BackUp(t)
	must.Succeed(t, archivewal.Switch(t.Context(), f.Live))
	restoretest.Exec(t, f.Live, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
	damaged := restoretest.Query(t, f.Live, "SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	command := fmt.Sprintf("[ %%f != %s ] || dd if=/dev/urandom of=%%p bs=1 seek=10000 count=64 conv=notrunc; %s",
		damaged, pgbackrest.PushCommand(f.Repository.Config))
	restoretest.Exec(t, f.Live, "ALTER SYSTEM SET archive_command = $$"+command+"$$")
	restoretest.Exec(t, f.Live, "SELECT pg_reload_conf()")
	for range 4 {
		must.Succeed(t, archivewal.Switch(t.Context(), f.Live))
	}
	restoretest.Exec(t, f.Live, "SELECT pg_create_restore_point('later')")
	later := f.Now(t)
	must.Succeed(t, archivewal.Switch(t.Context(), f.Live))

	for _, to := range []target.Target{{Point: "later"}, later} {
		var recorded pgbackrest.Evidence
		plan := planOf(t, f, to)
		plan.Recorder = func(_ context.Context, found pgbackrest.Evidence) { recorded = append(recorded, found...) }
		_, err := workspaceOf(f).RestoreScratch(t.Context(), plan, true, Hooks{})
		if err == nil || len(recorded) != 1 || recorded[0].WAL != damaged {
			t.Errorf("to %s: recorded %+v, want %s; error: %v", to, recorded, damaged, err)
		}
	}
}
