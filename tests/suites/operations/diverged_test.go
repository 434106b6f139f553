//go:build full

package operations

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"pgha/tests/kit/testbed"
)

// checkTimelineGap checks that the primary's timeline is at least distance above its parent.
func (r *testRig) checkTimelineGap(t *testing.T, primary string, distance int) {
	t.Helper()
	out := r.MustRun(t, primary, "psql", "-XAtc", `SELECT ('x' || name)::bit(32)::int - max(parent[1]::int)
		FROM left(pg_walfile_name(pg_current_wal_lsn()), 8) name,
			regexp_matches(pg_read_file('pg_wal/' || name || '.history'), '^\d+', 'gn') parent GROUP BY name`)
	if got, err := strconv.Atoi(strings.TrimSpace(out)); err != nil || got < distance {
		t.Errorf("the timeline of %s is %q above its parent, want at least %d", primary, out, distance)
	}
}

// checkRowInOldData checks that the data directory most recently moved aside contains row id, then deletes that directory.
func (r *testRig) checkRowInOldData(t *testing.T, host string, id int64) {
	t.Helper()
	script := fmt.Sprintf(`cd "$(ls -d /var/lib/pgha/postgres/*/data.aside-* | tail -1)"
		rm -f standby.signal
		echo 'SELECT count(*) AS kept FROM t WHERE id = %d' |
			runuser -u postgres -- "/usr/lib/postgresql/$(cat PG_VERSION)/bin/postgres" --single -D . -c shared_preload_libraries= %s`,
		id, testbed.AppDatabase)
	out, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "sh", "-ec", script+`; case $PWD in */data.aside-*) rm -r "$PWD"; esac`)
	if err != nil || !strings.Contains(out, `kept = "1"`) {
		t.Errorf("%s has not kept the only copy of row %d: %v: %s", host, id, err, out)
	}
}
