//go:build integration || full

package patroni

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// readPrimaryHistory reads a history file as Patroni does before a rewind. Its argument is the directory of the server's socket.
const readPrimaryHistory = `
from types import SimpleNamespace
from patroni.postgresql import Postgresql
from patroni.postgresql.misc import parse_history
import pgha_walsender
pgha_walsender.install()
server = SimpleNamespace(config=SimpleNamespace(replication={'username': 'postgres'}))
with Postgresql.get_replication_connection_cursor(server, host=%q) as cursor:
    cursor.execute('TIMELINE_HISTORY 3')
    print('forks:', [(parent, hex(lsn)) for parent, lsn, _ in parse_history(cursor.fetchone()[1])])
`

// A restore to a named point leaves the name in all later history files. If Patroni cannot read them, it never rewinds a former primary.
func TestLauncherReadsHistoryInAnyEncoding(t *testing.T) {
	const history = "1\t0/100\tat restore point \"UTF8 \xc3\x84\"\n\n2\t0/200\tat restore point \"LATIN1 \xc4\"\n"
	server := pgserver.Start(t)
	must.Succeed(t, os.WriteFile(filepath.Join(server.Dir, "data", "pg_wal", wal.HistoryName(3)), []byte(history), 0o644))
	runLauncherScript(t, fmt.Sprintf(readPrimaryHistory, server.Dir), "\nforks: [(1, '0x100'), (2, '0x200')]\n")
}
