//go:build full && extended

package backups

import (
	"regexp"
	"testing"
	"time"

	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestRestoreWithinWrongPeriod restores a time at which the primary's clock was slow by so little that it looks like late archiving.
func TestRestoreWithinWrongPeriod(t *testing.T) {
	r := sharedRig(t)
	defer r.EnableBackups(t)()
	primary := r.AwaitHealthy(t).Leader
	conn := r.Session(t, primary, config.Default().Ports.ReadWrite)
	r.Query(t, primary, "CREATE TABLE paced (); GRANT ALL ON paced TO app")
	insertRows := func() {
		_, err := conn.Exec(t.Context(), `DO $$ BEGIN FOR i IN 1..5 LOOP
			PERFORM pg_sleep(1); INSERT INTO paced DEFAULT VALUES; COMMIT; PERFORM pg_sleep(1); END LOOP; END $$`)
		clustertest.Must(t, err)
	}
	clustertest.Must(t, r.Host(primary).SetClock(-2*time.Minute))
	insertRows()
	to := time.Now().UTC().Format("2006-01-02 15:04:05.999999Z")
	insertRows()
	clustertest.Must(t, r.Host(primary).SetClock(0))
	r.AwaitHealthy(t)

	_, err := r.Pgha(timeoutCtx(t, waitTimeout), primary, "restore", "--beside", "--to", to)
	if err == nil {
		t.Fatal("the time was not refused")
	}
	t.Log(err)
	first := regexp.MustCompile(`lsn:\S+`).FindString(err.Error())
	r.MustRun(t, primary, "restore", "--beside", "--to", first)
	r.CheckData(t, safety.WrongRestoredData, clustertest.OtherDataNode(primary), "SELECT count(*) FROM paced", "5", "--beside")
	r.MustRun(t, primary, "restore", "drop")
	r.Query(t, primary, "DROP TABLE paced")
}
