//go:build integration || full

package patroni

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// damagedWAL judges copies of a running server's WAL, which has segments of 1 MB. Only the daemon and the recovery are stubs.
const damagedWAL = `
import shutil, subprocess, tempfile
from pathlib import Path
from unittest.mock import Mock
from patroni import postgresql, ha
from patroni.postgresql.cancellable import CancellableSubprocess
import pgha_wal
ha.Ha._handle_crash_recovery = lambda self: self._rewind.ensure_clean_shutdown()
launcher.keep_rolled_back_wal()
lines = subprocess.check_output([bin_dir + '/pg_controldata', data_dir], text=True, env={}).splitlines()
control = {name: value.strip() for name, value in (line.split(':', 1) for line in lines)}
start, end = pgha_wal.parse_lsn(control["Latest checkpoint's REDO location"]), pgha_wal.parse_lsn(flushed)
assert end - start > 3 << 20

class Rewind:
    def ensure_clean_shutdown(self):
        return 'recovered'

def judge(name, sectors):
    server = Mock(data_dir=tempfile.mkdtemp(dir=sys.argv[1]), cancellable=CancellableSubprocess(), controldata=lambda: control,
                  pgcommand=lambda program: bin_dir + '/' + program, pg_control_timeline=lambda: 1)
    server.wal_dir = shutil.copytree(data_dir + '/pg_wal', server.data_dir + '/pg_wal')
    for number in range(100, 150):  # preallocated segments
        Path(server.wal_dir, '00000001%016X' % number).write_bytes(bytes(8192))
    for lsn in sectors:
        path = Path(server.wal_dir, '00000001%016X' % (lsn >> 20))
        if path.exists():
            with open(path, 'r+b') as segment:
                segment.seek(lsn % (1 << 20))
                segment.write(bytes(512))
    results = []
    for watermark, history in (('1 %d' % end, []), ('2 %d' % (2 * end), [[1, end, '']])):  # before and after a failover
        launcher.ask_daemon = lambda server, path: (200, watermark)
        node = Mock(state_handler=server, _rewind=Rewind())
        node._rewind._postgresql, node.cluster.history.lines = server, history
        results.append(ha.Ha._handle_crash_recovery(node) == 'recovered')
    print(name, 'recovers:', *results, 'hole:', pgha_wal.has_hole(server), flush=True)

judge('intact', [])
judge('early hole', [start + 80000])
judge('late hole', [end - 80000])
judge('rolled back', range(end - 80000, end + 80000, 512))
judge('torn tail', [end])
`

func TestLauncherReadsAllWALBeforeCrashRecovery(t *testing.T) {
	server := pgserver.Start(t, "checkpoint_timeout=1d")
	flushed := server.SQL(t, "postgres", "CHECKPOINT", "CREATE TABLE paid AS SELECT generate_series(1, 60000)",
		"SELECT pg_current_wal_flush_lsn()")
	arguments := fmt.Sprintf("bin_dir, data_dir, flushed = %q, %q, %q", server.BinDir, filepath.Join(server.Dir, "data"), flushed)
	runLauncherScript(t, arguments+damagedWAL,
		"\nintact recovers: True True hole: False\n",
		"\nearly hole recovers: False False hole: True\n",
		"\nlate hole recovers: False False hole: True\n",
		"\nrolled back recovers: False False hole: False\n",
		"\ntorn tail recovers: True True hole: False\n")
}

func TestLauncherAgreesOnWALNames(t *testing.T) {
	script, err := os.ReadFile("testdata/wal_names.py")
	must.Succeed(t, err)
	runLauncherScript(t, string(script), "checked\n")
}
