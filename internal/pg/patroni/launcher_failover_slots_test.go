//go:build integration || full

package patroni

import "testing"

// Debian has no Patroni 4.1 yet, so the test sends that version's filters through the installed one.
func TestLauncherCopiesFailoverSlots(t *testing.T) {
	const flag = "(failover AND pg_catalog.current_setting('sync_replication_slots')::boolean)"
	runLauncherScript(t, `
import contextlib
from patroni.postgresql import Postgresql, slots
class Cursor(list):
    execute = print
Postgresql._query = print
slots.SlotsHandler._get_leader_connection_cursor = lambda *args: contextlib.nullcontext(Cursor(['row']))
launcher.copy_failover_slots()
Postgresql._query('local', 'SELECT 1, failover, synced FROM pg_replication_slots')
Postgresql._query('other', 'SELECT NOT failover')
with slots.SlotsHandler._get_leader_connection_cursor(None, None) as cursor:
    cursor.execute('pg_get_replication_slots() WHERE NOT failover', 'parameter')
    print(*cursor)
`, "\nlocal SELECT 1, "+flag+" AS failover, synced", "\nother SELECT NOT failover\n", "WHERE NOT "+flag+" parameter\nrow\n")
}
