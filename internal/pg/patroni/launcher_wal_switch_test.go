//go:build integration || full

package patroni

import "testing"

// walSwitchScript promotes a server whose logical replication consumers may be ahead of it.
const walSwitchScript = `
import contextlib
class Cursor:
    def __init__(self, slots):
        self.slots, self.recovering = slots, [True, True, False]
    def execute(self, sql):
        self.sql = sql
        if 'recovery' not in sql and 'slots' not in sql:
            print(sql)
    def fetchall(self):
        return self.slots
    def fetchone(self):
        return [self.recovering.pop(0)]
class Handler:
    def __init__(self, slots):
        self.slots = slots
    @contextlib.contextmanager
    def get_local_connection_cursor(self):
        if self.slots is None:
            raise OSError('it does not answer')
        yield Cursor(self.slots)
for slots in ([], [(1,)], None):
    class Server:
        slots_handler = Handler(slots)
        _wait_promote = launcher.with_wal_advance(lambda self, seconds: print('waited', seconds))
    Server()._wait_promote(slots)
`

// A new primary skips ahead in its WAL if it has logical consumers. The promotion succeeds in any case.
func TestLauncherSwitchesWALAfterPromotion(t *testing.T) {
	runLauncherScript(t, walSwitchScript,
		"\nwaited []\nSELECT pg_catalog.pg_switch_wal()\nSELECT pg_catalog.pg_create_restore_point('pgha')\nSELECT pg_catalog.pg_switch_wal()\nwaited [(1,)]\n", "\nwaited None\n")
}
