"""Leaves a replica's data unfinished, and lets Patroni copy a real primary. Arguments: directory, PostgreSQL's programs."""
import contextlib
import inspect
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock, patch

import launcher
import pgha_rewind
import pgha_unfinished as unfinished
from patroni.postgresql import Postgresql
from patroni.ha import Ha

top, programs = sys.argv[1:3]
os.chdir(top)
os.environ['PGHA_SOCKET'] = top + '/socket'
for name in ('pgha_durable.install', 'pgha_transfer.install', 'pgha_refill.install'):
    launcher.apply_patch(launcher.Patch(name))
DATA = top + '/replica/data'
os.makedirs(DATA, 0o700)
CONFIG = {'name': 'n2', 'scope': 'test', 'data_dir': DATA, 'bin_dir': programs, 'listen': ':5433', 'retry_timeout': 60,
          'pgpass': top + '/pgpass', 'parameters': {}, 'basebackup': [{'checkpoint': 'fast'}, 'no-sync'],
          'authentication': {'superuser': {'username': 'postgres'}, 'replication': {'username': 'postgres'}}}


def new_server():
    if 'mpp' not in inspect.signature(Postgresql).parameters:
        return Postgresql(CONFIG)
    from patroni.postgresql.mpp import Null
    return Postgresql(CONFIG, Null())


server = new_server()
primary = Mock(conn_kwargs=lambda login: {'host': top, 'port': '5432', 'user': 'postgres'})
synced = []


def record_sync(data_dir):
    """Replaces syncfs, which would wait for the writes of all other tests."""
    synced.append(unfinished.read_marker(data_dir))
    return 0


def bootstrap(has_primary):
    """Runs the step of Patroni's loop for an empty directory, and returns the operations that it has synced."""
    assert server.data_directory_empty()
    node = Mock(state_handler=server, clone=lambda *args: server.bootstrap.clone(primary))
    node.cluster.is_unlocked = lambda: not has_primary
    node._async_executor.try_run_async = lambda action, function, args: function(*args)
    synced.clear()
    Ha.bootstrap(node)
    return synced


def interrupt(operation):
    unfinished.begin(DATA, operation)
    assert server.start() is False
    for name in ('PG_VERSION', 'global/pg_control', 'backup_label'):
        Path(DATA, name).write_bytes(b'')
    assert new_server().role == 'uninitialized'
    assert bootstrap(has_primary=False) == [] and unfinished.pending(DATA) == operation
    assert 'an unfinished ' + operation in Path('patroni-problem').read_text()


def move_aside_during_reload():
    """The thread of a rewind renames the directory while the main thread writes postgresql.conf."""
    assert server.ensure_major_version_is_known()
    moved = []
    with patch.object(server.config, '_sanitize_auto_conf', lambda: moved.append(pgha_rewind.move_aside(server, 'aside', 'a test'))):
        with contextlib.suppress(FileNotFoundError):  # Patroni logs a failed reload
            server.config.write_postgresql_conf()
    pgha_rewind.delete_aside(*moved)


def check_cases():
    assert bootstrap(has_primary=True) == [unfinished.COPY] and not server.data_directory_empty()

    move_aside_during_reload()
    assert bootstrap(has_primary=True) == [unfinished.COPY] and not server.data_directory_empty()

    pgha_rewind.begin_rewind(DATA)
    assert new_server().controldata()
    assert pgha_rewind.release_unchanged(DATA) and not unfinished.pending(DATA)
    pgha_rewind.begin_rewind(DATA)
    pgha_rewind.boot_witness().unlink()
    assert not pgha_rewind.release_unchanged(DATA)

    interrupt(unfinished.REWIND)
    assert bootstrap(has_primary=True) == []
    assert [unfinished.pending(str(path)) for path in Path('replica').glob('data.*')] == [unfinished.REWIND]
    assert bootstrap(has_primary=True) == [unfinished.COPY]

    os.chmod('replica', 0o500)  # as for an adopted directory below one of root
    interrupt(unfinished.COPY)
    assert bootstrap(has_primary=True) == [unfinished.DELETION, unfinished.COPY]
    assert not server.data_directory_empty() and server.controldata()


subprocess.check_call([programs + '/pg_ctl', 'start', '-t', '120', '-l', 'log', '-D', 'data', '-o', '-F -h "" -p 5432 -k ' + top])
try:
    with patch('pgha_unfinished.sync_file_systems', record_sync):
        check_cases()
    print('all cases passed')
finally:
    subprocess.check_call([programs + '/pg_ctl', 'stop', '-t', '120', '-m', 'immediate', '-D', 'data'])
