//go:build integration || full

package patroni

import (
	"fmt"
	"testing"

	"pgha/internal/base/diskuse"
)

// divergedNode runs Patroni's own rewind logic on a temporary directory. PostgreSQL, pg_rewind and the daemon are stubs.
const divergedNode = `
import os, shutil, tempfile
from pathlib import Path
from unittest.mock import Mock, patch
from patroni import postgresql, ha
from patroni.postgresql.rewind import Rewind
import pgha_rewind, pgha_unfinished

def stub_rewind(self: Rewind, source: dict) -> bool:
    self.ran = True
    if self.outcome == 'interrupted':
        os.utime(self._postgresql.data_dir + '/base/1/pg_filenode.map', (2 ** 32, 2 ** 32))
    return self.outcome == 'ok'

Rewind.pg_rewind = stub_rewind
pgha_rewind.install()

def case(name: str, sync: bool = True, keep_below: int = 0, system: str = '7', outcome: str = 'ok', free: int = 1 << 30,
         reason: str = 'no recovery target specified', state: tuple = (True, 2, 900), later: tuple = ()) -> None:
    top = Path(tempfile.mkdtemp(dir=sys.argv[1]))
    os.environ['PGHA_SOCKET'] = str(top / 'socket')
    (top / 'data/base/1').mkdir(parents=True)
    (top / 'data/PG_VERSION').write_text('15')
    (top / 'data/base/1/pg_filenode.map').touch()
    os.utime(top / 'data/base/1/pg_filenode.map', (1, 1))
    server = Mock(data_dir=str(top / 'data'), major_version=150000, remove_data_directory=lambda: shutil.rmtree(top / 'data'))
    server.name, server.cancellable.is_cancelled = 'n1', outcome == 'interrupted'
    server.wal_dir = server.data_dir
    rewind = Rewind(server)
    node = rewind.ha = Mock(state_handler=server, _rewind=rewind, is_synchronous_mode=lambda: sync)
    node.cluster.initialize, node.cluster.config.data = '7', {'pgha_timelines': {'system': system, 'keep_below': keep_below}}
    rewind.ran, rewind.outcome, rewind.primary_history = False, outcome, [[1, 100, 'before 2020-01-01'], [2, 500, reason], *later]
    rewind._conn_kwargs, rewind.check_leader_is_not_in_recovery = Mock(return_value={}), Mock()
    rewind.check_leader_has_run_checkpoint = lambda source: None
    rewind._get_local_timeline_lsn_from_controldata = lambda: state
    with patch('shutil.disk_usage', lambda path: Mock(free=free, total=4 << 30)):
        rewind.execute(Mock())
    kept = [path.parent.name.split('-')[0] for path in top.glob('*/PG_VERSION')]
    stopped = any('no room' in path.read_text() for path in top.glob('patroni-problem'))
    damaged = bool(pgha_unfinished.pending(server.data_dir))
    print(name + ':', *['rewind'] * rewind.ran, *kept, *['stopped'] * stopped, *['damaged'] * damaged)

ask_daemon = Mock(return_value=(200, ''))  # pgha 0.5.0
case('synchronous')
case('asynchronous', sync=False)
case('asynchronous, no commit lost', sync=False, state=(False, 2, 500))
case('asynchronous, unknown timeline', sync=False, state=(None, None, None))
case('asynchronous, restored', sync=False, reason='before 2021-01-01')
case('forced', keep_below=12)
case('forced earlier', keep_below=2)
case('forced before a major upgrade', keep_below=12, system='6')
case('forced, full disk', keep_below=12, free=0)
case('failed', outcome='failed')
case('failed, full disk', outcome='failed', free=0)
case('failed, low disk', outcome='failed', free=500 << 20)
case('failed, restored', outcome='failed', reason='at restore point "x"')
case('restored to before a promotion', later=([3, 300, 'before 2021-01-01'],))
case('interrupted', outcome='interrupted')

for answer in ((200, 'rewind'), (200, 'aside why'), (200, 'replace why'), (200, 'delete'), (200, 'unknown'), (409, 'why'), (503, 'why')):
    ask_daemon = Mock(return_value=answer)
    case('%d %s' % answer, sync=False, keep_below=12, reason='before 2021-01-01')
print(ask_daemon.call_args[0][1].decode())
`

func TestLauncherKeepsDivergedData(t *testing.T) {
	runLauncherScript(t, divergedNode,
		"\nsynchronous: rewind data\n",
		"\nasynchronous: data.aside\n",
		"\nasynchronous, no commit lost: rewind data\n",
		"\nasynchronous, unknown timeline: data.aside\n",
		"\nasynchronous, restored: rewind data\n",
		"\nforced: data.aside\n",
		"\nforced earlier: rewind data\n",
		"\nforced before a major upgrade: rewind data\n",
		"\nforced, full disk: data stopped\n",
		"\nfailed: rewind data.failed\n",
		"\nfailed, full disk: rewind data stopped\n",
		"\nfailed, low disk: rewind data stopped\n",
		"\nfailed, restored: rewind\n",
		"\nrestored to before a promotion:\n",
		"\n200 rewind: rewind data\n", "\n200 aside why: data.aside\n", "\n200 delete:\n",
		"\n200 replace why: data.failed\n", "\n200 unknown: data\n", "\n409 why: data\n", "\n503 why: data\n",
		"\n/v1/rewind?occasion=diverged&timeline=2&fork=500&end=900&standby=1&restored=1&asynchronous=1&forced=1\n",
		"\ninterrupted: rewind data damaged\n")
}

func TestLauncherLeavesSameMarginAsOtherCopies(t *testing.T) {
	program := "import pgha_rewind\n"
	for _, total := range []uint64{1 << 30, 64 << 30, 4 << 40} {
		program += fmt.Sprintf("assert pgha_rewind.margin(%d) == %d\n", total, diskuse.Space{Total: total}.Margin(diskuse.Roomy))
	}
	runLauncherScript(t, program+"print('checked')", "\nchecked\n")
}

// replayingNode asks a stub of the daemon before each start.
const replayingNode = `
import os, tempfile
from pathlib import Path
from unittest.mock import Mock
import pgha_replay, pgha_unfinished

def case(name, answers, state='in archive recovery', label='', runs=False):
    global ask_daemon
    data = Path(tempfile.mkdtemp(dir=sys.argv[1]), 'data')
    data.mkdir()
    (data / 'PG_VERSION').touch()
    if label:
        (data / 'backup_label').write_text('START WAL LOCATION: 0/1\nBACKUP METHOD: %s\n' % label)
    ask_daemon = Mock(side_effect=[(status, 'why') for status in answers])
    server = Mock(data_dir=str(data), controldata=lambda: {'Database cluster state': state}, is_running=lambda: runs)
    server.cancellable.is_cancelled = False
    print(name + ':', pgha_replay.may_replay(server), pgha_unfinished.pending(str(data)) or 'finished')

case('a clean shutdown', [], state='shut down in recovery')
case('a running server', [], runs=True)
case('a slow check', [202, 202, 200])
case('an older daemon', [404])
case('no answer', [202, 503])
case('a crash', [409])
case('a copy', [409], state='in production', label='streamed')
case('a rewind', [409], label='pg_rewind')
`

func TestLauncherAsksBeforeReplay(t *testing.T) {
	runLauncherScript(t, replayingNode, "\na clean shutdown: True finished\n", "\na running server: True finished\n",
		"\na slow check: True finished\n", "\nan older daemon: True finished\n", "\nno answer: False finished\n",
		"\na crash: False replay\n", "\na copy: False pg_basebackup\n", "\na rewind: False pg_rewind\n")
}

// hiddenFork has the history of a restore that followed timeline 3, but stopped before that timeline began.
const hiddenFork = `
from unittest.mock import MagicMock
from patroni.postgresql.rewind import Rewind
import pgha_rewind
pgha_rewind.install()
for timeline, lsn in ((1, 0x100), (2, 0x300), (2, 0x400), (3, 0x600)):
    server = MagicMock()
    server.get_replication_connection_cursor().__enter__().fetchone.side_effect = [
        ('7', 4), ('00000004.history', '1\t0/100\tpromotion\n2\t0/500\tpromotion\n3\t0/300\tbefore 2021-01-01\n')]
    rewind = Rewind(server)
    rewind._conn_kwargs, rewind.check_leader_is_not_in_recovery = MagicMock(), MagicMock()
    rewind._get_local_timeline_lsn = lambda: (True, timeline, lsn)
    rewind._check_timeline_and_lsn(MagicMock(conn_kwargs=dict))
    print(timeline, hex(lsn), rewind.is_needed)
`

func TestLauncherFindsForkOfRestore(t *testing.T) {
	runLauncherScript(t, hiddenFork, "\n1 0x100 False\n2 0x300 False\n2 0x400 True\n3 0x600 True\n")
}

// hungTransfers runs Python under the names of pg_rewind and pg_basebackup.
const hungTransfers = `
import os, subprocess
from patroni import postgresql, ha
from patroni.postgresql.cancellable import CancellableSubprocess
import pgha_transfer
pgha_transfer.install()
top = sys.argv[1]
os.environ['PGHA_SOCKET'] = top + '/socket'
for name in pgha_transfer.PROGRAMS:
    os.symlink(sys.executable, top + '/' + name)
hang = [top + '/pg_rewind', '-c', 'import time; print(flush=True); time.sleep(300)', '-D']
orphan, other = (subprocess.Popen(hang + [top + name], stdout=subprocess.PIPE) for name in ('/data', '/other'))
orphan.stdout.readline()
runner = CancellableSubprocess()
runner.call([top + '/pg_basebackup', '-c', 'import sys; sys.exit("error: %s\\ncleaning up" % ("keepalives_idle" in sys.argv[2]))',
             '--pgdata=' + top + '/data', '--dbname=port=1'])
print('orphan', orphan.poll(), 'other', other.poll())
other.kill()
print('status:', open(top + '/patroni-problem').read())
pgha_transfer.STALL_SECONDS = 1
runner.call(hang + [top + '/data'])
print(runner.last_error)
`

func TestLauncherKillsHungTransfers(t *testing.T) {
	runLauncherScript(t, hungTransfers, "\norphan -9 other None\n",
		"\nstatus: the last copy from the primary failed and is retried (attempt 1): error: True\n",
		"\npg_rewind made no progress for 1 s\n")
}

// idleTransfers counts the seconds, which take no time, until the watchdog kills a process that does nothing.
const idleTransfers = `
import os
from pathlib import Path
from unittest.mock import Mock
import pgha_transfer
top = Path(sys.argv[1])
os.environ['PGHA_SOCKET'] = str(top / 'socket')
pgha_transfer.kill_transfers = Mock()

def case(name, each_second):
    runner, child, seconds = Mock(stall=''), Mock(), []
    runner._process.children = lambda: [child]
    def wait(_):
        seconds.append(1)
        child.io_counters().write_chars = len(seconds)
        each_second(runner, len(seconds))
        return runner.stall or len(seconds) > 900
    pgha_transfer.watch(runner, str(top), Mock(wait=wait))
    print(name + ':', len(seconds) // 10 * 10 if runner.stall else 'lives')

def rewind(runner, switches, *children):
    runner._process.name = lambda: 'pg_rewind'
    runner._process.children = lambda recursive=False: list(children)
    runner._process.num_ctx_switches = lambda: switches

case('rewind with pauses', lambda runner, second: rewind(runner, second // pgha_transfer.SILENCE_SECONDS))
case('rewind that stops', lambda runner, second: rewind(runner, min(second, 400)))
case('slow child', lambda runner, second: rewind(runner, 0, Mock(num_ctx_switches=lambda: second // 200)))
case('computing child', lambda runner, second: rewind(runner, 0, Mock(num_ctx_switches=int, status=lambda: 'running')))
case('hung child', lambda runner, second: rewind(runner, 0, Mock(num_ctx_switches=int)))
case('only WAL arrives', lambda runner, second: None)
case('slow checkpoint', lambda runner, second: second % 100 or (top / 'primary-checkpoint').write_text(str(second)))
case('stuck checkpoint', lambda runner, second: None)
case('no primary', lambda runner, second: setattr(runner.ha.cluster, 'leader', None))
case('new primary', lambda runner, second: setattr(runner.ha.cluster.leader, 'name', 'n3'))
(top / 'backup_manifest.tmp').touch()
case('WAL after the last file', lambda runner, second: None)
`

func TestLauncherWaitsForSlowTransfers(t *testing.T) {
	runLauncherScript(t, idleTransfers, "\nonly WAL arrives: 300\n", "\nslow checkpoint: lives\n", "\nstuck checkpoint: 300\n",
		"\nno primary: 300\n", "\nnew primary: 10\n", "\nWAL after the last file: lives\n",
		"\nrewind with pauses: lives\n", "\nrewind that stops: 700\n",
		"\nslow child: lives\n", "\ncomputing child: lives\n", "\nhung child: 300\n")
}

const branchPoints = `
from pgha_diverged import decide_branch_point
for name, local, primary, want in (
        ('both left at one point', [(1, 50)], [(1, 50)], 50),
        ('the primary left later', [(1, 20), (2, 50)], [(1, 20), (2, 70), (4, 90)], 50),
        ('the primary left earlier', [(1, 50)], [(1, 40)], 0),
        ('a restore went back', [(1, 50)], [(1, 50), (3, 40)], 0),
        ('another parent', [(1, 20), (2, 50)], [(1, 20), (3, 50)], 0),
        ('a parent of another origin', [(1, 20), (2, 50)], [(1, 10), (2, 50)], 0),
        ('two timelines of its own', [(1, 20), (2, 50)], [(1, 20)], 0),
        ('unknown history', [(1, 50)], [], 0),
        ('a placeholder', [], [(1, 50)], 0)):
    assert decide_branch_point(local, primary) == want, name
print('checked')
`

func TestLauncherFindsStartOfAbandonedTimeline(t *testing.T) {
	runLauncherScript(t, branchPoints, "\nchecked\n")
}

const skippedTimelines = `
from pathlib import Path
import pgha_timeline
wal = sys.argv[1]
Path(wal, '00000003.history').write_text('1 0/1 no recovery target specified')
for step in (lambda: pgha_timeline.reserve(wal, 1, 6), lambda: pgha_timeline.release_unused(wal)):
    step()
    print([int(path.stem) for path in pgha_timeline.history_files(wal)])
`

func TestLauncherSkipsTimelines(t *testing.T) {
	runLauncherScript(t, skippedTimelines, "\n[5, 4, 3, 2]\n[3, 2]\n")
}
