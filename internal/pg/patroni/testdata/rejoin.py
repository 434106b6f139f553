"""Crashes a real primary after a failover and rewinds it with Patroni's code. Arguments: directory, PostgreSQL's programs, case."""
import logging
import os
import socket
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock, patch

import pgha_crash
import pgha_reuse
import pgha_rewind
import pgha_transfer
import pgha_unfinished
import pgha_walsender
from patroni import psycopg
from patroni.postgresql.cancellable import CancellableSubprocess
from patroni.postgresql.misc import parse_history
from patroni.postgresql.rewind import Rewind

top, programs, case = sys.argv[1:]
os.chdir(top)
os.environ['PATH'] = programs + ':' + os.environ['PATH']
logging.basicConfig(level=logging.INFO)
pgha_transfer.install()
pgha_rewind.install()
pgha_crash.install()
pgha_walsender.install()
UNWRITTEN = 'pg_wal/0000000200000000000000C8'
ODD_NAME = 'it\'s "$1\\'
sessions = []
ask_daemon = Mock(return_value=(200, ''))  # this script takes the place of the launcher
with socket.create_server(('127.0.0.1', 0)) as probe:
    PORTS = {'data': 5432, 'new': probe.getsockname()[1]}


def run(command: str, *args: str) -> str:
    return subprocess.check_output(command.split() + list(args), text=True).strip()


def sql(node: str, *commands: str) -> str:
    return run('psql -XAtq -v ON_ERROR_STOP=1 -p %d' % PORTS[node], *('--command=' + command for command in commands))


def start(node: str) -> None:
    run('pg_ctl start -t 120 -l log -D %s -o' % node, '-p %d -h "%s"' % (PORTS[node], '127.0.0.1' * (node == 'new')))


def await_replay(primary: str, replica: str) -> None:
    sql(replica, 'SET statement_timeout = 120000', "DO $$BEGIN WHILE pg_last_wal_replay_lsn() < '%s' LOOP PERFORM pg_sleep(0.02); "
        'END LOOP; END$$' % sql(primary, 'SELECT pg_current_wal_flush_lsn()'))


def diverge() -> None:
    run('openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test'
        ' -addext subjectAltName=IP:127.0.0.1 -keyout key -out cert')
    os.mkdir('archive')
    Path('data/postgresql.conf').write_text(
        f"unix_socket_directories='{top}'\nssl=on\nssl_cert_file='{top}/cert'\nssl_key_file='{top}/key'\nfsync=off\nautovacuum=off\n"
        f"wal_keep_size=64\nmax_wal_size=1GB\nmin_wal_size=64\narchive_mode=on\narchive_command='cp -t {top}/archive %p'\n")
    start('data')
    sql('data', 'CREATE EXTENSION amcheck', 'CREATE TABLE t (id int PRIMARY KEY, n int, filler char(200)) WITH (fillfactor = 80)')
    run('pg_basebackup -R -N -c fast -D new')
    start('new')
    sql('data', "INSERT INTO t SELECT i, 0, '' FROM generate_series(1, 4000) i", 'CHECKPOINT')
    os.rename('archive', 'unreachable')
    sql('data', 'SET enable_seqscan = off', 'UPDATE t SET n = 1 WHERE id = ANY (ARRAY(SELECT generate_series(1, 3600, 10)))',
        'SELECT pg_switch_wal()', 'UPDATE t SET n = 1 WHERE id = 2')
    await_replay('data', 'new')
    run('pg_ctl promote -t 120 -D new')
    sql('data', 'UPDATE t SET n = -1 WHERE id IN (SELECT generate_series(1, 4000, 97))', 'CREATE TABLE lost AS SELECT 1')
    run('pg_ctl stop -t 120 -m immediate -D data')
    sql('new', 'UPDATE t SET n = 2 WHERE id IN (5, 2000, 3900)', 'CHECKPOINT')
    os.mkdir('archive')
    Path('new', UNWRITTEN).write_bytes(bytes(1 << 20))  # like a recycled segment


def rewind_old_primary() -> None:
    server = Mock(data_dir=top + '/data', wal_dir=top + '/data/pg_wal', pgcommand=lambda name: programs + '/' + name,
                  major_version=int(Path('data/PG_VERSION').read_text()) * 10000, cancellable=CancellableSubprocess())
    server.controldata = lambda: dict(map(str.strip, line.split(':', 1)) for line in run('pg_controldata data').splitlines())
    server.get_guc_value = lambda name: run('postgres -D data -C', name)
    server.config.write_pgpass = lambda source: dict(os.environ)
    server.config.format_dsn = lambda source, *_: ' '.join('%s=%s' % item for item in source.items() if item[1])
    rewind = Rewind(server)
    rewind.ha = Mock(state_handler=server, _rewind=rewind)
    rewind.ha.cluster.config.data = {}
    rewind.primary_history = list(parse_history(Path('new/pg_wal/00000002.history').read_text()))
    waiting = {path.stem for path in Path('data/pg_wal/archive_status').glob('?' * 24 + '.ready')}
    archived = list(Path('data/pg_wal/archive_status').glob('*.done'))
    assert rewind.ensure_clean_shutdown()
    assert waiting and waiting <= set(os.listdir('archive')) and all(path.exists() for path in archived)
    if case.endswith('no-links'):
        pgha_reuse.links_directory(server).touch()
    if case == 'interrupted':
        setattr(pgha_reuse, 'edit_query', fail_at_last_fetch)
        rewind.check_leader_is_not_in_recovery = lambda source: False
    user = exhaust_slots() if case.startswith('full') else 'postgres'
    common = Path('data/pg_wal', min(waiting))
    before = common.stat().st_mtime_ns
    with patch('pgha_transfer.syncfs_reports_errors', return_value=True), patch('pgha_transfer.sync_file_systems', check_marker):
        assert rewind.pg_rewind({'host': '127.0.0.1', 'port': PORTS['new'], 'user': user, 'dbname': 'postgres',
                                 'sslmode': 'verify-full', 'sslrootcert': 'cert', 'sslcert': 'cert', 'sslkey': 'key'})
    print('kept: %s, fetched unwritten: %s' % (common.stat().st_mtime_ns == before, Path('data', UNWRITTEN).exists()))


def exhaust_slots() -> str:
    """Leaves one slot for ordinary users and takes it. Returns the user for the rewind."""
    sql('new', 'CREATE ROLE rewinder LOGIN REPLICATION', 'GRANT EXECUTE ON FUNCTION pg_ls_dir(text, bool, bool), pg_stat_file(text, bool), '
        'pg_read_binary_file(text), pg_read_binary_file(text, int8, int8, bool) TO rewinder',
        'ALTER SYSTEM SET superuser_reserved_connections = 99')
    run('pg_ctl restart -t 120 -l log -D new')
    Path('new', ODD_NAME).write_text('copied')
    sessions.append(psycopg.connect(port=PORTS['new']))
    assert subprocess.call(['psql', '-XU', 'rewinder', '-p', str(PORTS['new']), '-c', '', 'postgres']) != 0
    assert Rewind.check_leader_is_not_in_recovery({'port': PORTS['new'], 'user': 'rewinder', 'dbname': 'postgres'})
    return 'rewinder'


def check_marker(data_dir: str) -> int:
    """Replaces syncfs, which would wait for the writes of all other tests. A power cut at this moment must be detected."""
    assert pgha_unfinished.pending(data_dir)
    return 0


def fail_at_last_fetch(kind: bytes, body: bytes, hidden: list[str]) -> bytes:
    if kind == b'B' and b'pg_xact/' in body:
        raise ConnectionError
    return body


def verify() -> None:
    assert not sessions or Path('data', ODD_NAME).read_text() == 'copied'
    Path('data/standby.signal').touch()
    Path('data/postgresql.auto.conf').write_text("primary_conninfo='port=%d'" % PORTS['new'])
    sql('new', 'UPDATE t SET n = 3 WHERE id = 7')
    start('data')
    await_replay('new', 'data')
    run('pg_ctl promote -t 120 -D data')
    contents = "SELECT sum(hashtext(t::text || ctid)), to_regclass('lost') FROM t"
    assert sql('data', contents) == sql('new', contents)
    run('pg_amcheck --heapallindexed --parent-check -t t postgres')
    run('pg_ctl stop -t 120 -D data')
    run('pg_checksums data')


try:
    diverge()
    rewind_old_primary()
    assert not pgha_unfinished.pending('data') and not Path('data-rewind-links').is_dir()
    verify()
except pgha_rewind.NotRewound:
    print('damage is detected:', pgha_unfinished.read_marker('data') == 'pg_rewind')
finally:
    for pid_file in Path().glob('*/postmaster.pid'):
        run('pg_ctl stop -t 120 -m immediate -D', str(pid_file.parent))
    print(Path('log').read_text()[-3000:])
