//go:build full && extended

package systemd_test

import (
	"testing"
	"time"
)

// longStop lets the checkpointer run for a moment each second, for longer than the unit's shortened timeout.
const longStop = `set -e
mkdir -p /run/systemd/system/pgha.service.d
printf '[Service]\nTimeoutStopSec=15\n' >/run/systemd/system/pgha.service.d/short.conf
systemctl daemon-reload
pgha psql -c 'CREATE TABLE wide (pad char(400)) WITH (fillfactor = 10)' -c 'INSERT INTO wide SELECT i FROM generate_series(1, 12000) i'
checkpointer=$(pgha psql -Atc "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
kill -STOP $checkpointer
systemctl stop --no-block pgha
for i in $(seq 25); do
	sleep 1
	if [ $i -le 8 ]; then kill -CONT $checkpointer; sleep 0.001; kill -STOP $checkpointer; fi
done
systemctl show -P SubState pgha | grep -x stop-sigterm
kill -CONT $checkpointer
systemctl stop pgha`

func TestLongStopExtendsUnitTimeout(t *testing.T) {
	cs := &clusterSuite{}
	cs.boot(t)
	cs.ensureSettled(t)
	ctx := timeoutContext(t, 10*time.Minute)
	primary := cs.n1
	if waitHealthy(t, cs.machines()...).Leader == "n2" {
		primary = cs.n2
	}
	mustRun(ctx, t, primary, "bash", "-c", longStop)
	if result := unitProperty(ctx, t, primary, "Result"); result != "success" {
		t.Errorf("the unit has stopped with the result %q", result)
	}
	mustRun(ctx, t, primary, "systemctl", "start", "pgha")
	if leader := waitHealthy(t, cs.machines()...).Leader; leader == primary.Name() {
		t.Errorf("%s is still the primary", leader)
	}
}
