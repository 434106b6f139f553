"""Promotes a real server, and asks in several states whether a rewind would lose a commit. Arguments: directory, PostgreSQL's programs."""
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pgha_diverged
import pgha_rewind
from patroni.postgresql.misc import parse_history
from patroni.postgresql.rewind import Rewind

top, programs = sys.argv[1:3]
os.chdir(top)
os.environ['PATH'] = programs + ':' + os.environ['PATH']


def run(command: str, *args: str) -> str:
    return subprocess.check_output(command.split() + list(args), text=True).strip()


def control(*actions: str) -> None:
    for action in actions:
        if action == 'start':
            Path('data/standby.signal').touch()
        run('pg_ctl -t 120 -l log -D data ' + action)


def may_rewind(timeline: int, missing: int = 0) -> bool:
    """The primary has left the parent of the timeline at the same point, or so many bytes earlier."""
    rewind = Rewind(server)
    *earlier, (parent, start, reason) = parse_history(Path('data/pg_wal/%08X.history' % timeline).read_text())
    rewind.primary_history = earlier + [(parent, start - missing, reason)]
    return pgha_rewind.loses_no_commits(server, rewind, 0)


server = Mock(wal_dir=top + '/data/pg_wal', pgcommand=lambda name: name, major_version=int(Path('data/PG_VERSION').read_text()) * 10000)
server.controldata = lambda: dict(map(str.strip, line.split(':', 1)) for line in run('pg_controldata data').splitlines())
Path('data/postgresql.conf').write_text(f"unix_socket_directories='{top}'\nlisten_addresses=''\nfsync=off\nautovacuum=off\n")
try:
    control('start', 'promote', 'stop')
    for number in range(0x10, 0x30):  # some of these empty segments precede the others in the directory
        with open('data/pg_wal/0000000100000000%08X' % number, 'wb') as preallocated:
            preallocated.truncate(16 << 20)
    assert may_rewind(2), 'a primary without commits'
    control('start', 'stop')
    assert may_rewind(2), 'a standby without commits'
    assert not may_rewind(2, missing=8), 'the primary lacks earlier WAL'
    first = min(Path('data/pg_wal').glob('00000002' + '?' * 16))
    os.rename(first, 'segment')
    assert not may_rewind(2), 'missing WAL'
    os.rename('segment', first)

    control('start', 'promote')
    before_commit = int(run('psql -XAtc', "SELECT pg_current_wal_flush_lsn() - '0/0'"))
    run('psql -Xc', 'CREATE TABLE only_here ()')
    control('stop')
    assert not may_rewind(3), 'a primary with a commit'
    control('start', 'stop')
    assert not may_rewind(3), 'a standby with a commit'
    second, third = (line[1] for line in parse_history(Path('data/pg_wal/00000003.history').read_text()))
    assert not pgha_diverged.standby_has_no_commits(server, 3, third, before_commit), 'a commit that is not replayed'
    assert not pgha_diverged.standby_has_no_commits(server, 2, second, third), 'a commit on a later timeline'
    print('checked')
finally:
    if os.path.exists('data/postmaster.pid'):
        control('stop -m immediate')
