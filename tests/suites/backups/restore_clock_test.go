//go:build full && extended

package backups

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestRestoreBeforeSlowClock truncates a table under a slow clock, so that the statement is dated before the rows that it deletes.
func TestRestoreBeforeSlowClock(t *testing.T) {
	r := sharedRig(t)
	defer r.EnableBackups(t)()
	primary := r.AwaitHealthy(t).Leader
	conn := r.Session(t, primary, config.Default().Ports.ReadWrite)
	_, err := conn.Exec(t.Context(), "CREATE TABLE misdated AS SELECT generate_series(1, 100) AS id")
	clustertest.Must(t, err)
	clustertest.Must(t, r.Host(primary).SetClock(-2*time.Hour))
	to := time.Now().UTC().Format("2006-01-02 15:04:05.999999Z")
	_, err = conn.Exec(t.Context(), "TRUNCATE misdated")
	clustertest.Must(t, r.Host(primary).SetClock(0))
	clustertest.Must(t, err)
	clustertest.Must(t, conn.Close(t.Context()))
	r.AwaitHealthy(t)

	var found api.Drops
	clustertest.Decode(t, r.MustRun(t, primary, "restore", "find", "--since", "10 min ago", "--json", "misdated"), &found)
	if len(found.Drops) != 1 || !strings.HasPrefix(found.Drops[0].Position, "lsn:") {
		t.Fatalf("found %+v", found)
	}
	position := found.Drops[0].Position
	r.MustFail(t, primary, []string{"restore", "--yes", "--to", to, "--table", "misdated"}, "clock", "--to "+position)
	r.MustFail(t, primary, []string{"restore", "--yes", "--to", to, "--discard"}, "clock", "--to "+position)
	r.AwaitHealthy(t)
	r.CheckData(t, safety.WrongRestoredData, primary, "SELECT count(*) FROM misdated", "0")

	r.MustRun(t, primary, "restore", "--yes", "--to", position)
	r.AwaitHealthy(t)
	r.CheckData(t, safety.WrongRestoredData, primary, "SELECT count(*) FROM misdated", "100")
	r.Query(t, primary, "DROP TABLE misdated")
}
