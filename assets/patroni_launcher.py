"""Starts Patroni with patches that protect the leader key and synchronous replication.

Patroni before 3.0.3 renews lost leadership by writing the leader key unconditionally. After a pause longer than its ttl
(a frozen or partitioned host), an old primary overwrites the new primary's key, both accept writes, and acknowledged
commits are lost. The faulty method is replaced by a compare-and-swap.

Patroni before 3.1.2 drops synchronous_standby_names when it starts with PostgreSQL already running, such as after its
own crash. Commits become asynchronous while the sync key still lists the standby. The patch restores the value that
Patroni last wrote.

Patroni before 3.0.3 has no before_stop hook. It is added for planned stops: switchover, restart and shutdown.

Every version counts a standby as synchronous once it is configured and has caught up. But backends wait only after the
checkpointer applies the setting, which it does not do during an immediate checkpoint, such as Patroni's after each
promotion. A standby must therefore reach the LSN at which commits were verified to wait for it. When synchronous mode
is turned off, commits wait until the sync key is deleted.

After a clock step, Patroni considers a running PostgreSQL dead and starts a second instance. It also oversleeps by the
size of a backward step.

The launcher self-tests the patches and refuses to start Patroni on any unexpected result.

Other patches cut latency in every version. Patroni polls in whole seconds for events that take tenths: the old
primary's last checkpoint and successor, the new primary's standby, and PostgreSQL's startup. Meanwhile commits are on
one node only. Patroni also leaves Nagle's algorithm on, so the second packet of each etcd write or REST response waits
40 ms for an ACK. Four writes precede a promotion.
"""
import contextlib
import dis
import functools
import glob
import importlib.util
import inspect
import json
import logging
import os
import pwd
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from typing import Any, Callable, NamedTuple, Optional, Union

logger = logging.getLogger(__name__)

FIXED_IN = (3, 0, 3)
STANDBYS_FIXED_IN = (3, 1, 2)

# The name that pgha writes to the sync key when the synchronous standby is uncertain.
UNKNOWN_STANDBY = '.'
# The values of synchronous_standby_names without a standby: patroni.AbsentStandby and postgres.StandInSetting.
ABSENT_STANDBY, STAND_IN = '"pgha strict mode"', '"pgha stand-in"'
# The checkpointer reaches these wait events only with all settings applied.
CHECKPOINTER_PAUSES = ('CheckpointerMain', 'CheckpointWriteDelay')


def refuse(reason):
    sys.stderr.write('pgha: refusing to start an unsafe Patroni: %s\n' % reason)
    sys.exit(70)


def version_of(text):
    try:
        return tuple(int(part) for part in text.split('.')[:3])
    except ValueError:
        refuse('cannot read its version %r' % text)


def patched_update_leader(etcd3):
    dcs = sys.modules['patroni.dcs']

    @dcs.catch_return_false_exception
    def _update_leader(self):
        retry = self._retry.copy()

        def _retry(*args, **kwargs):
            kwargs['retry'] = retry
            return retry(*args, **kwargs)

        self._run_and_handle_exceptions(self._do_refresh_lease, True, retry=_retry)
        if not self._lease:
            return False

        cluster = self.cluster
        leader = cluster and cluster.leader
        if isinstance(leader, etcd3.Leader) and leader.name == self._name and leader.session == self._lease:
            return True

        retry.deadline = retry.stoptime - etcd3.time.time()
        if retry.deadline < 1:
            raise etcd3.Etcd3Error('update_leader timeout')
        # The lease is new, or the cached state is stale. Attach the key to our lease only if it still names us. A
        # missing key is not recreated: another node may have led meanwhile, so this node must win the leader race.
        key = etcd3.base64_encode(self.leader_path)
        name = etcd3.base64_encode(self._name)
        compare = {'key': key, 'target': 'VALUE', 'result': 'EQUAL', 'value': name}
        put = {'request_put': {'key': key, 'value': name, 'lease': self._lease}}
        return bool(self._run_and_handle_exceptions(self._client.txn, compare, put, retry=_retry))

    return _update_leader


class StubRetry(object):
    deadline, stoptime = 10, float('inf')

    def copy(self):
        return self

    def __call__(self, func, *args, **kwargs):
        kwargs.pop('retry', None)
        return func(*args, **kwargs)


class StubClient(object):
    """An etcd in which the leader key names `owner`."""

    def __init__(self, owner):
        self.owner, self.written = owner, []

    def put(self, *args, **kwargs):
        self.written.append(args)
        return True

    def txn(self, compare, success, retry=None):
        if compare.get('target') != 'VALUE' or compare.get('value') != self.owner:
            return False
        self.written.append(success)
        return True


def verify_update_leader(etcd3):
    """Checks that _update_leader renews this node's leader key and never overwrites another node's."""
    for owner, renews in (('n2', False), ('n1', True)):
        client = StubClient(etcd3.base64_encode(owner))

        class Stub(object):
            _name, _lease, cluster = 'n1', 'new lease', None
            leader_path, _retry, _client = '/leader', StubRetry(), client

            def _do_refresh_lease(self, force=False, retry=None):
                return True

            def _run_and_handle_exceptions(self, method, *args, **kwargs):
                kwargs.pop('retry', None)
                return method(*args, **kwargs)

        if bool(etcd3.Etcd3._update_leader(Stub())) is not renews or bool(client.written) is not renews:
            refuse('the leader key of %s would be %s by n1' % (owner, 'lost' if renews else 'overwritten'))


def written_standby_names(path):
    """Returns synchronous_standby_names from postgresql.conf, or None if it is unset or Patroni did not write the file."""
    try:
        with open(path) as f:
            text = f.read()
    except IOError:
        return None
    if not text.startswith('# Do not edit this file manually!'):
        return None
    found = re.findall(r"^synchronous_standby_names = '(.*)'$", text, re.M)
    return re.sub(r"(['\\])\1", r'\1', found[-1]) or None if found else None


def patched_server_parameters(original):
    def get_server_parameters(self, config):
        if not getattr(self, '_standby_names_kept', False):
            self._standby_names_kept = True
            if self._synchronous_standby_names is None:
                self._synchronous_standby_names = written_standby_names(self._postgresql_conf)
        return original(self, config)

    return get_server_parameters


def verify_standby_names(pgconfig):
    """Checks that a new ConfigHandler preserves synchronous_standby_names, whether set or unset."""
    for names in ('"n2"', "2 (n2,\"it's\")", None):
        with tempfile.NamedTemporaryFile('w', suffix='.conf', delete=False) as f:
            path = f.name
        try:
            with pgconfig.ConfigWriter(path) as w:
                if names:
                    w.write_param('synchronous_standby_names', names)

            class NoOp(object):
                def __getattr__(self, name):
                    return lambda *args, **kwargs: None

            class Server(object):
                scope, major_version, citus_handler = 'proof', 150000, NoOp()

            handler = pgconfig.ConfigHandler.__new__(pgconfig.ConfigHandler)
            handler._postgresql, handler._synchronous_standby_names = Server(), None
            handler._postgresql_conf, handler._config_dir = path, os.path.dirname(path)
            config = {'parameters': {}, 'listen': '127.0.0.1:5432', 'synchronous_mode': True}
            for _ in range(2):  # the value must survive a second call
                got = handler.get_server_parameters(config).get('synchronous_standby_names')
                if got != names:
                    refuse('the synchronous standbys %s would become %s' % (names, got))
            handler._synchronous_standby_names = None  # cleared by Patroni itself
            if handler.get_server_parameters(config).get('synchronous_standby_names') is not None:
                refuse('the synchronous standbys %s could not be given up' % names)
        finally:
            os.unlink(path)


def sleep_count(pid: int) -> Optional[int]:
    """Returns how often the process has slept, or None if it is awake or has a pending signal."""
    with open('/proc/%d/status' % pid) as f:
        status = dict(line.split(':', 1) for line in f)
    asleep = status['State'].split()[0] == 'S' and int(status['ShdPnd'], 16) == 0
    return int(status['voluntary_ctxt_switches']) if asleep else None


def stand_in_counts(postgresql: Any) -> bool:
    """Reports whether the stand-in's WAL sender has yet to load a setting that no longer names it."""
    sql = 'SELECT 1 FROM pg_catalog.pg_stat_replication WHERE application_name = %s AND sync_priority > 0'
    return bool(list(postgresql.query(sql, STAND_IN.strip('"'))))


def commits_wait(postgresql: Any, seconds: float = 0.5) -> bool:
    """Reports whether all future commits wait for the configured standbys.

    The checkpointer enables the wait, and WAL senders release it. Each gets a SIGHUP, which the postmaster may not have
    forwarded yet. The checkpointer must then be seen in a wait event that it reaches only with all settings applied.
    """
    def query_activity(column: str, backend: str) -> list:
        return [row[0] for row in postgresql.query(
            "SELECT %s FROM pg_catalog.pg_stat_activity WHERE backend_type = '%s'" % (column, backend))]

    try:
        checkpointer, = query_activity('pid', 'checkpointer')
        for pid in [checkpointer] + query_activity('pid', 'walsender'):
            os.kill(pid, signal.SIGHUP)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            # An unchanged count proves that it slept throughout the query.
            before = sleep_count(checkpointer)
            wait_events = query_activity('wait_event', 'checkpointer')
            if before and wait_events[0] in CHECKPOINTER_PAUSES and sleep_count(checkpointer) == before:
                return not stand_in_counts(postgresql)
            time.sleep(0.01)
        reason = 'the checkpointer is busy'
    except (OSError, LookupError, ValueError) as e:  # a process has just exited
        reason = repr(e)
    logger.warning('pgha: no standby is synchronous yet, as commits may not wait for it: %s', reason)
    return False


def with_commit_wait_check(original: Callable, proof: Callable[[Any], bool] = commits_wait) -> Callable:
    """Records the LSN that a new standby must reach only after commits are verified to wait."""
    def _handle_synchronous_standby_names_change(self):
        before = self._synchronous_standby_names
        original(self)
        names = self._synchronous_standby_names
        if names != before:
            self._proof_needed = bool(names)
        if not getattr(self, '_proof_needed', False):
            return
        self._primary_flush_lsn = sys.maxsize  # unreachable
        if not proof(self._postgresql):
            return
        self._proof_needed = False
        self._synchronous_standby_names = None  # force change detection
        self._postgresql.reset_cluster_info_state(None)
        original(self)

    return _handle_synchronous_standby_names_change


def verify_commit_wait_check(sync: Any) -> None:
    """Checks that a standby does not count as synchronous before commits wait for it."""
    class Server(object):
        position = 0

        def __getattr__(self, name):
            return lambda *args, **kwargs: None

        def synchronous_standby_names(self):
            return '"n2"'

        def last_operation(self):
            self.position += 1
            return self.position

    proofs, recorded = iter((False, True)), []
    change = with_commit_wait_check(sync.SyncHandler._handle_synchronous_standby_names_change, lambda _: next(proofs))
    handler = sync.SyncHandler(Server())
    for _ in range(3):
        change(handler)
        recorded.append(handler._primary_flush_lsn)
    if recorded != [sys.maxsize, 2, 2]:
        refuse('a standby would be synchronous from %s on, before commits wait for it' % recorded)


def with_sync_key_deleted_first(original: Callable) -> Callable:
    """Keeps commits synchronous until the sync key is deleted. If the key holds pgha's placeholder name, PostgreSQL may
    lack the last written setting, so it is rewritten."""
    def process_sync_replication(self):
        sync = self.cluster.sync
        if not sync.is_empty and UNKNOWN_STANDBY in sync.members:
            config = self.state_handler.config
            config._synchronous_standby_names = config._server_parameters['synchronous_standby_names'] = ''
        if not self.is_synchronous_mode() and not sync.is_empty and not self.dcs.delete_sync_state(sync[0]):
            return logger.warning('pgha: the sync key is still there, and commits still wait')
        return original(self)

    return process_sync_replication


def patch_sync_replication() -> None:
    from patroni.postgresql import sync
    from patroni import ha
    verify_commit_wait_check(sync)
    handler = sync.SyncHandler
    handler._handle_synchronous_standby_names_change = with_commit_wait_check(handler._handle_synchronous_standby_names_change)
    ha.Ha.process_sync_replication = with_sync_key_deleted_first(ha.Ha.process_sync_replication)


def needs_stand_in(server: Any, written: Optional[str], seconds: float = 0.1) -> bool:
    """Reports whether commits would still wait with an empty synchronous_standby_names, because the checkpointer is too busy to
    load it. A wrong answer only delays commits until the next cycle."""
    sql = """SELECT pid, wait_event, EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE wait_event = 'SyncRep')
        FROM pg_catalog.pg_stat_activity WHERE backend_type = 'checkpointer'"""
    owns_session = threading.current_thread() is threading.main_thread()  # the other threads start and stop the server
    if not owns_session or server.state != 'running' or server.role not in ('master', 'primary'):
        return False
    end = time.monotonic() + seconds
    try:
        while True:
            (pid, wait_event, has_waiters), = server._query(sql)  # query() would retry for seconds after a crash
            if not (written or has_waiters) or wait_event in CHECKPOINTER_PAUSES and sleep_count(pid):
                return False
            if time.monotonic() >= end:
                return True
            time.sleep(0.02)
    except Exception as e:  # Patroni's own queries deal with a failed server
        logger.debug('pgha: cannot observe the checkpointer: %r', e)
        return written == STAND_IN


def replace_empty_standby_names() -> None:
    """Chooses synchronous_standby_names while Patroni wants no standby.

    Strict mode names a standby that cannot exist. Replicas get that value too, so commits wait from the first moment after a
    promotion. Otherwise a primary with a busy checkpointer names pgha's stand-in, which confirms every commit.
    """
    from patroni.postgresql.config import ConfigHandler
    from patroni import ha
    key = 'synchronous_standby_names'
    write, cycle = ConfigHandler.write_postgresql_conf, ha.Ha.run_cycle

    def wanted(config: Any, names: Optional[str]) -> Optional[str]:
        if names and names not in (ABSENT_STANDBY, STAND_IN):
            return names
        if config.get('pgha_strict'):
            return ABSENT_STANDBY
        return STAND_IN if needs_stand_in(config._postgresql, written_standby_names(config._postgresql_conf)) else None

    def write_postgresql_conf(self: Any, configuration: Any = None) -> None:
        configuration = (configuration or self._server_parameters).copy()
        names = wanted(self, configuration.pop(key, None))
        if names:
            configuration[key] = names
        write(self, configuration)

    def run_cycle(self: Any) -> Any:
        server = self.state_handler
        if server.state == 'running' and not self._async_executor.busy:
            written = written_standby_names(server.config._postgresql_conf)
            if wanted(server.config, written) != written:
                try:
                    server.config.write_postgresql_conf()
                    server.reload()
                except OSError as e:  # the next cycle tries again
                    logger.warning('pgha: cannot change %s: %r', key, e)
        return cycle(self)

    ConfigHandler.write_postgresql_conf, ha.Ha.run_cycle = write_postgresql_conf, run_cycle


def advance_wal(handler: Any) -> None:
    """Advances a new primary's WAL past any LSN that logical consumers may have received from the lost primary.

    Changes can reach a consumer before the standby. A consumer that resumes from such an LSN would miss the new
    primary's first changes. A consumer that deduplicates changes itself is safe.
    """
    with handler.get_local_connection_cursor() as cur:
        cur.execute("SELECT 1 FROM pg_catalog.pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary")
        if not cur.fetchall():
            return
        for _ in range(1000):
            cur.execute('SELECT pg_catalog.pg_is_in_recovery()')
            if not cur.fetchone()[0]:
                break
            time.sleep(0.01)
        # The first switch may be near the segment's end; the second adds a full segment.
        for statement in ('pg_switch_wal()', "pg_create_restore_point('pgha')", 'pg_switch_wal()'):
            cur.execute('SELECT pg_catalog.' + statement)


def with_wal_advance(original: Callable) -> Callable:
    def _wait_promote(self, *args, **kwargs):
        try:
            advance_wal(self.slots_handler)
        except Exception as e:  # must not fail the promotion
            logger.warning('pgha: readers of changes may miss the first ones: %r', e)
        return original(self, *args, **kwargs)

    return _wait_promote


def is_primary_server(server: Any) -> bool:
    return (getattr(server, 'is_primary', None) or server.is_leader)()


def keep_clients_slots() -> None:
    """Stops Patroni from managing client-created slots on the primary.

    Patroni would drop unconfigured slots and recreate configured slots that their client dropped. pgha configures
    logical slots (by: client) so that replicas get copies. A slot whose WAL is lost must stay, or its consumer would
    silently skip changes.
    """
    from patroni.postgresql import slots as module
    handler = module.SlotsHandler
    ignore, drop = handler.ignore_replication_slot, handler._drop_incorrect_slots

    def ignore_replication_slot(self, cluster, name):
        return is_primary_server(self._postgresql) and name not in self._wanted_slots or ignore(self, cluster, name)

    def _drop_incorrect_slots(self, cluster, slots, *args):
        if is_primary_server(self._postgresql):
            clients = [name for name, slot in slots.items() if slot.get('by') == 'client']
            if any(name not in self._replication_slots for name in clients):
                self._schedule_load_slots = True
                self.load_replication_slots()
            for name in clients:
                existing = self._replication_slots.get(name)
                if not existing or existing.get('wal_status') == 'lost' or not module.compare_slots(slots[name], existing):
                    del slots[name]
        self._wanted_slots = set(slots)
        return drop(self, cluster, slots, *args)

    handler.ignore_replication_slot, handler._drop_incorrect_slots = ignore_replication_slot, _drop_incorrect_slots


def advance_wal_at_promotion() -> None:
    from patroni.postgresql import Postgresql
    Postgresql._wait_promote = with_wal_advance(Postgresql._wait_promote)


class Overlay(object):
    """An object with some attributes replaced."""

    def __init__(self, original: Any, **replaced: Any) -> None:
        self.__dict__.update(replaced, _original=original)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)

    def __iter__(self) -> Any:
        return iter(self._original)


def keep_slots_in_maintenance() -> None:
    """Keeps the permanent slots of a node with the tag nofailover. Patroni drops them because it
    takes the tag as final, but a node in maintenance can become the primary right afterwards."""
    from patroni.dcs import Cluster
    from patroni.version import __version__
    name = '_get_permanent_slots' if version_of(__version__) >= (3, 2, 0) else 'get_replication_slots'
    original = getattr(Cluster, name)
    signature = inspect.signature(original)

    def without_tag(*args: Any, **kwargs: Any) -> dict:
        call = signature.bind(*args, **kwargs)
        if 'tags' in call.arguments:
            call.arguments['tags'] = Overlay(call.arguments['tags'], nofailover=False)
        elif 'nofailover' in call.arguments:
            call.arguments['nofailover'] = False
        return original(*call.args, **call.kwargs)

    setattr(Cluster, name, without_tag)


def without_failover_flag(sql: str) -> str:
    """Rewrites a query so that a slot's failover flag counts only if PostgreSQL synchronizes slots."""
    if 'replication_slots' not in sql:
        return sql
    flag = "(failover AND pg_catalog.current_setting('sync_replication_slots')::boolean)"
    return sql.replace('NOT failover', 'NOT ' + flag).replace(', failover,', ', %s AS failover,' % flag)


def copy_failover_slots() -> None:
    """Copies logical slots with failover = true like all others. Patroni 4.1 leaves them to
    PostgreSQL's slot synchronization, which is off, and they would be lost with the primary."""
    from patroni.postgresql import Postgresql
    from patroni.postgresql.slots import SlotsHandler
    query, leader_cursor = Postgresql._query, SlotsHandler._get_leader_connection_cursor

    def _query(self: Any, sql: str, *params: Any) -> Any:
        return query(self, without_failover_flag(sql), *params)

    @contextlib.contextmanager
    def _get_leader_connection_cursor(self: Any, leader: Any) -> Any:
        with leader_cursor(self, leader) as cursor:
            yield Overlay(cursor, execute=lambda sql, *params: cursor.execute(without_failover_flag(sql), *params))

    Postgresql._query, SlotsHandler._get_leader_connection_cursor = _query, _get_leader_connection_cursor


def skip_base_backup_recovery() -> None:
    """Skips crash recovery for a fresh base backup.

    If its first start failed, such as for a missing library, Patroni treats it as a crashed primary and starts it
    standalone, which writes WAL. Replication would resume after that WAL and skip the primary's records in that range.
    """
    from patroni import ha
    recover = ha.Ha._handle_crash_recovery

    def _handle_crash_recovery(self):
        if not os.path.exists(os.path.join(self.state_handler.data_dir, 'backup_label')):
            return recover(self)

    ha.Ha._handle_crash_recovery = _handle_crash_recovery


def is_promoted(server: Any) -> bool:
    return is_primary_server(server) or server.role in ('master', 'promoted', 'primary')


def ask_daemon(server: Any, path: bytes) -> tuple:
    """Returns the HTTP status and the body of pgha's answer."""
    hook = server.config.get('pre_promote')
    if not hook:
        return 200, ''
    try:
        with socket.socket(socket.AF_UNIX) as s:
            s.settimeout(5)
            s.connect(shlex.split(hook)[-3])  # the first argument of patroni_hook.py
            s.sendall(b'GET %s HTTP/1.0\r\n\r\n' % path)
            with s.makefile() as response:
                head, _, reason = response.read().partition('\n\n')
        return int(head.split()[1]), reason.strip()
    except (OSError, LookupError, ValueError) as e:
        return 503, 'pgha does not answer: %r' % e


def check_wal(server: Any) -> tuple:
    """Whether this node has all acknowledged commits: 200 if it does, 409 if not."""
    return (200, '') if is_promoted(server) else ask_daemon(server, b'/v1/wal')


def keep_rolled_back_wal() -> None:
    """Starts a primary whose WAL is rolled back or damaged as a standby, which writes no WAL. Crash recovery
    would skip to the next WAL segment, and the node would then seem to have the missing commits."""
    if runs_without('pgha_wal'):
        return
    import pgha_wal
    from patroni import ha
    from patroni.postgresql import Postgresql
    recover, promote = ha.Ha._handle_crash_recovery, Postgresql.promote

    def promote_without_marker(self: Any, *args: Any, **kwargs: Any) -> Any:
        promoted = promote(self, *args, **kwargs)
        if self.role in ('master', 'promoted', 'primary'):  # an operator has accepted the loss
            pgha_wal.hole_marker(self).unlink(missing_ok=True)
        return promoted

    def _handle_crash_recovery(self):
        status, body = ask_daemon(self.state_handler, b'/v1/watermark')
        if status != 200:
            return 'crash recovery waits: ' + body
        # Once a successor serves, the watermark is on its timeline. The history has the end of this node's.
        marks = [tuple(map(int, body.split()))] if body else []
        if self.cluster.history and self.cluster.history.lines:
            timeline = self.state_handler.pg_control_timeline()
            marks += [line[:2] for line in self.cluster.history.lines if line[0] == timeline]
        self._rewind.ensure_clean_shutdown = lambda: pgha_wal.recover_if_complete(self._rewind, marks)
        return recover(self)

    ha.Ha._handle_crash_recovery, Postgresql.promote = _handle_crash_recovery, promote_without_marker


def require_acknowledged_commits() -> None:
    """Keeps a node whose WAL lacks acknowledged commits away from the leader key and the sync
    key. pre_promote is too late: by then Patroni has removed all other nodes from the sync key."""
    from patroni import ha
    enforce, healthiest = ha.Ha.enforce_primary_role, ha.Ha.is_healthiest_node

    def enforce_primary_role(self, *args):
        status, reason = check_wal(self.state_handler)
        if status == 200:
            return enforce(self, *args)
        if status == 409:
            self.release_leader_key_voluntarily()
        return 'not promoted: ' + reason

    def is_healthiest_node(self):
        return healthiest(self) and check_wal(self.state_handler)[0] != 409

    ha.Ha.enforce_primary_role, ha.Ha.is_healthiest_node = enforce_primary_role, is_healthiest_node


def tablespace_mappings(data_dir: str, major: int, tablespaces: list, stamp: str) -> dict:
    """Returns the tablespace mappings for a base backup, which needs empty directories.

    A location may hold lost+found, or data that was moved aside, such as by a restore. It is then mapped to a
    subdirectory. Only the recorded leftovers of an interrupted base backup are deleted first.
    """
    record = data_dir + '.copy'
    kept = {os.path.realpath(link) for link in glob.glob(glob.escape(data_dir) + '.*/pg_tblspc/*')}
    try:
        with open(record) as f:
            interrupted = json.load(f)
    except (OSError, ValueError):
        interrupted = []
    for location in interrupted:
        for leftover in glob.glob('%s/PG_%d_*' % (glob.escape(location), major)):
            if os.path.realpath(location) not in kept:
                shutil.rmtree(leftover)
    mappings = {}
    for number, location in tablespaces:
        if os.path.isdir(location) and os.listdir(location):
            own = re.match(r'(pgsql_tmp\.)?pgha\.', os.path.basename(location))
            home = os.path.dirname(location) if own else location
            mappings[location] = os.path.join(home, 'pgha.%s-%s' % (stamp, number))
    try:
        with open(record, 'w') as f:
            json.dump([mappings.get(location, location) for _, location in tablespaces], f)
            f.flush()
            os.fsync(f.fileno())
    except OSError as e:
        logger.warning('pgha: if this copy is cut off, what it leaves in table spaces stays: %r', e)
    return mappings


def patch_tablespace_mapping() -> None:
    """Lets Patroni clone a replica whose tablespace locations are not empty."""
    from patroni.postgresql import bootstrap, connection
    create, copy = bootstrap.Bootstrap.create_replica, bootstrap.Bootstrap.basebackup

    def create_replica(self, clone_member, *args):
        pg, self._places = self._postgresql, {}
        try:
            if not pg.data_directory_empty():
                pg.remove_data_directory()  # including its tablespaces
            login = clone_member.conn_kwargs(pg.config.get('authentication')['rewind'])
            login['dbname'] = login.get('dbname') or pg.database
            with connection.get_connection_cursor(**login) as cur:
                cur.execute("SELECT oid, pg_catalog.pg_tablespace_location(oid), pg_catalog.current_setting('server_version_num')::int / 10000"
                            " FROM pg_catalog.pg_tablespace WHERE pg_catalog.pg_tablespace_location(oid) <> ''")
                tablespaces = cur.fetchall()
            if tablespaces:
                self._places = tablespace_mappings(pg.data_dir, tablespaces[0][2], [row[:2] for row in tablespaces], time.strftime('%Y%m%dT%H%M%S', time.gmtime()))
        except Exception as e:  # a clone without tablespaces still works
            logger.warning('pgha: cannot look for the places of table spaces: %r', e)
        done = create(self, clone_member, *args)
        if done == 0 and os.path.exists(pg.data_dir + '.copy'):
            os.unlink(pg.data_dir + '.copy')
        return done

    def basebackup(self, conn_url, env, options):
        for location, other in self._places.items():
            logger.info('pgha: %s is not empty: the table space is copied to %s', location, other)
            options = list(options) + [{'tablespace-mapping': '='.join(p.replace('=', '\\=') for p in (location, other))}]
        return copy(self, conn_url, env, options)

    bootstrap.Bootstrap.create_replica, bootstrap.Bootstrap.basebackup = create_replica, basebackup


def override_application_defaults() -> None:
    """Applies pgha's session settings to Patroni's connections, pg_rewind and pg_basebackup. Patroni's own options come last and win."""
    from patroni import psycopg
    from patroni.postgresql.cancellable import CancellableSubprocess
    from patroni.postgresql.config import ConfigHandler
    options = os.environ.get('PGHA_SESSION')
    if not options:
        return
    superuser_options = os.environ.get('PGHA_SUPERUSER_SESSION', options)
    names = re.findall(r'-c (\w+)=', superuser_options)
    connect, call, reload_config = psycopg.connect, CancellableSubprocess.call, ConfigHandler.reload_config

    def connect_with_options(*args, **kwargs):
        allowed = superuser_options if kwargs.get('user') == 'postgres' else options
        kwargs['options'] = allowed + ' ' + (kwargs.get('options') or '')
        return connect(*args, **kwargs)

    def call_with_options(self, command, *args, **kwargs):
        if os.path.basename(command[0]) in ('pg_rewind', 'pg_basebackup'):
            env = kwargs.get('env') or os.environ
            kwargs['env'] = dict(env, PGOPTIONS=options + ' ' + env.get('PGOPTIONS', ''))
        return call(self, command, *args, **kwargs)

    def reload_overridden(self, *args, **kwargs):
        if self._postgresql.state != 'running':  # also in the constructor, before there are parameters
            reload_config(self, *args, **kwargs)
            return
        # Patroni compares new values with its own session, and so misses a change to the value that the session has.
        before = [self._server_parameters.get(name) for name in names]
        reload_config(self, *args, **kwargs)
        if before != [self._server_parameters.get(name) for name in names]:
            self.write_postgresql_conf()
            self._postgresql.reload()

    psycopg.connect, CancellableSubprocess.call, ConfigHandler.reload_config = connect_with_options, call_with_options, reload_overridden


def allow_distant_primary() -> None:
    """Gives a node tagged nosync, as all nodes outside the active site are, more time to log in to the primary.

    A login takes about seven round trips, and Patroni allows 3 s before a rewind or a copy of logical slots. Other nodes keep that
    limit, because waiting for a failed primary would delay their promotion.
    """
    from patroni import psycopg
    from patroni.ha import Ha
    connect, init, daemons = psycopg.connect, Ha.__init__, []

    def remember_daemon(self, patroni):
        daemons.append(patroni)
        init(self, patroni)

    def connect_patiently(*args, **kwargs):
        over_tcp = not (kwargs.get('host') or '/').startswith('/')
        if over_tcp and kwargs.get('connect_timeout') == 3 and any(getattr(d, 'nosync', False) for d in daemons):
            kwargs['connect_timeout'] = 7
        return connect(*args, **kwargs)

    psycopg.connect, Ha.__init__ = connect_patiently, remember_daemon


class PostmasterOS(object):
    """A proxy for the os module with the environment in which Debian starts PostgreSQL.

    Scripts and libraries in the server find their user's .pgpass and .pg_service.conf, and connect to this instance by
    default. PGPORT would also affect other hosts, so the socket gets a symlink with the default name instead. Patroni's
    other children keep their environment.
    """

    def __init__(self, socket_path: str) -> None:
        location, name = os.path.split(socket_path)
        default_path = os.path.join(location, '.s.PGSQL.5432')
        if default_path != socket_path and not os.path.lexists(default_path):
            os.symlink(name, default_path)
        self.environ = dict(os.environ, HOME=pwd.getpwuid(os.getuid()).pw_dir, PGHOST=location)
        self.environ.update(json.loads(os.environ.get('PGHA_ENVIRONMENT', '{}')) or {})

    def __getattr__(self, name: str) -> Any:
        return getattr(os, name)


def preload_query_statistics() -> None:
    """Adds pg_stat_statements to initdb's configuration, so that only new clusters get it and any setting overrides it.

    Replicas, backups and major upgrades copy that file. Utility statements would be stored with their passwords.
    PL/pgSQL and the WAL receiver are preloaded, so that they keep working if a package replaces their files.
    """
    from patroni.postgresql.bootstrap import Bootstrap
    original = Bootstrap._initdb

    def initdb(self: Any, config: Any) -> bool:
        if not original(self, config):
            return False
        with open(os.path.join(self._postgresql.data_dir, 'postgresql.conf'), 'a') as conf:
            conf.write("shared_preload_libraries = 'pg_stat_statements, plpgsql, libpqwalreceiver'\n")
            conf.write("pg_stat_statements.track_utility = off\n")
            conf.flush()
            os.fsync(conf.fileno())
        return True

    Bootstrap._initdb = initdb


def patch_postmaster_environment() -> None:
    from patroni.postgresql import postmaster
    if 'PGHA_SOCKET' in os.environ:
        postmaster.os = PostmasterOS(os.environ['PGHA_SOCKET'])


def without_start_time_check(original: Callable, error: type) -> Callable:
    """Identifies the postmaster by process name and directory. Patroni compares two start times, and a clock step
    shifts only one of them."""
    def _is_postmaster_process(self):
        recorded = self._postmaster_pid
        try:
            if self.name() == 'postgres' and os.path.realpath(self.cwd()) == os.path.realpath(recorded.get('data_dir', '')):
                self._postmaster_pid = dict(recorded, start_time='0')  # 0 skips the comparison
        except error:  # exited, or owned by another user
            pass
        return original(self)

    return _is_postmaster_process


def verify_postmaster_detection(server: Any) -> None:
    """Checks that the postmaster is recognized after a clock step, and that a process reusing its PID is not."""
    class Process(object):
        pid, _postmaster_pid = -1, {'data_dir': '/', 'start_time': '3600'}

        def __init__(self, program: str, directory: str) -> None:
            self.name, self.cwd = lambda: program, lambda: directory
            self.create_time, self.ppid = lambda: 0.0, lambda: -1

    for program, directory, expected in (('postgres', '/', True), ('postgres', '/proc', False), ('python3', '/', False)):
        if server._is_postmaster_process(Process(program, directory)) is not expected:
            refuse('%s in %s would %sbe its PostgreSQL once the clock is set' % (program, directory, 'not ' if expected else ''))


def tolerate_clock_steps() -> None:
    from patroni.postgresql import postmaster
    server = postmaster.PostmasterProcess
    if 'data_dir' not in inspect.signature(server._is_postmaster_process).parameters:  # otherwise Patroni checks the directory
        server._is_postmaster_process = without_start_time_check(server._is_postmaster_process, postmaster.psutil.Error)
        verify_postmaster_detection(server)


def with_before_stop(original):
    def stop(self, *args, **kwargs):
        prepare, command = kwargs.get('before_shutdown'), self.config.get('before_stop')
        if prepare and command:
            def before_shutdown():
                subprocess.call(shlex.split(command))
                prepare()

            kwargs['before_shutdown'] = before_shutdown
        return original(self, *args, **kwargs)

    return stop


class ShortSleepTime(object):
    """A proxy for the time module that shortens the wait for another node. Patroni checks again in its next cycle."""

    def __getattr__(self, name):
        return getattr(time, name)

    @staticmethod
    def sleep(seconds):
        time.sleep(0.5 if seconds == 2 else seconds)


def shorten_poll_intervals():
    from patroni import postgresql, utils, ha  # this order avoids a circular import
    ha.time = ShortSleepTime()
    postgresql.STOP_POLLING_INTERVAL = 0.1
    postgresql.polling_loop = lambda timeout, interval=1: utils.polling_loop(timeout, interval / 5.0)


def start_postmaster(conn: Any, cmdline: list, env: dict) -> None:
    """Starts PostgreSQL from a short-lived Python process and sends its PID. Patroni's equivalent would first import
    most of Patroni."""
    os.setsid()
    try:
        conn.send(subprocess.Popen(cmdline, close_fds=True, env=env).pid)
    except OSError as e:
        sys.stderr.write('pgha: cannot start %s: %s\n' % (cmdline[0], e))
        conn.send(None)


def speed_up_postmaster_start() -> None:
    from patroni.postgresql import postmaster
    if list(inspect.signature(postmaster.pg_ctl_start).parameters) != ['conn', 'cmdline', 'env']:
        raise TypeError('pg_ctl_start has other parameters')
    postmaster.pg_ctl_start = start_postmaster


def with_tcp_nodelay(original):
    def set_socket_options(self, sock, socket_options):
        original(self, sock, socket_options)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    return set_socket_options


def enable_tcp_nodelay():
    from patroni import api
    from patroni.dcs import etcd3
    api.RestApiHandler.disable_nagle_algorithm = True
    etcd3.Etcd3.set_socket_options = with_tcp_nodelay(etcd3.Etcd3.set_socket_options)


def without_redundant_writes(original: Callable) -> Callable:
    """Writes the status only when it changed. Patroni 3.0 caches None for slots where the status omits the key, so the
    two always differ."""
    def write_status(self, value):
        self._last_status = {key: cached for key, cached in self._last_status.items() if cached is not None or key in value}
        return original(self, value)

    return write_status


def skip_redundant_writes() -> None:
    from patroni import dcs
    dcs.AbstractDCS.write_status = without_redundant_writes(dcs.AbstractDCS.write_status)


def add_before_stop() -> None:
    from patroni.postgresql import Postgresql
    Postgresql.stop = with_before_stop(Postgresql.stop)


def compare_leader_key() -> None:
    from patroni.dcs import etcd3
    etcd3.Etcd3._update_leader = patched_update_leader(etcd3)
    verify_update_leader(etcd3)


def keep_standby_names() -> None:
    from patroni.postgresql import config
    config.ConfigHandler.get_server_parameters = patched_server_parameters(config.ConfigHandler.get_server_parameters)
    verify_standby_names(config)


class Patch(NamedTuple):
    install: Union[Callable[[], None], str]  # a function of this file, or 'module.function'
    drawback: str = ''  # what Patroni does without an optional patch; empty if Patroni must not start without it
    before: Optional[tuple] = None  # the first version of Patroni that does not need it
    uses: str = ''  # each private Class.attribute that it uses without replacing it

    @property
    def name(self) -> str:
        return self.install if isinstance(self.install, str) else self.install.__name__


SLOWER = 'loses more time than it has to'

# A later patch wraps an earlier one. Each has a row in DEVELOPERS.md.
PATCHES = (
    Patch(shorten_poll_intervals, SLOWER),
    Patch(enable_tcp_nodelay, SLOWER),
    Patch(speed_up_postmaster_start, SLOWER),
    Patch(skip_redundant_writes, 'writes more than it has to', before=(3, 1, 0), uses='AbstractDCS._last_status'),
    Patch(allow_distant_primary, 'may time out on a primary in another site'),
    Patch(preload_query_statistics, 'creates clusters without query statistics', uses='Bootstrap._postgresql'),
    Patch(patch_postmaster_environment, 'starts PostgreSQL without its environment'),
    Patch('pgha_parameters.install', 'omits parameters that are newer than itself',
          uses='ConfigHandler._postgresql ConfigHandler._server_parameters'),
    Patch('pgha_reload.install', 'misses settings that change while PostgreSQL starts'),
    Patch('pgha_slots.pause_after_failed_login', 'retries a failed login without a pause'),
    Patch('pgha_keepalive.install', 'needs a TLS handshake for each health check'),
    Patch('pgha_dns.install', 'waits for DNS at its start'),
    Patch('pgha_cache.install', SLOWER),
    Patch(patch_sync_replication,
          uses='SyncHandler._postgresql SyncHandler._primary_flush_lsn SyncHandler._synchronous_standby_names '
               'ConfigHandler._server_parameters'),
    Patch(replace_empty_standby_names,
          uses='ConfigHandler._postgresql ConfigHandler._postgresql_conf ConfigHandler._server_parameters Ha._async_executor '
               'Postgresql._query'),
    Patch(keep_clients_slots, uses='SlotsHandler._postgresql SlotsHandler._replication_slots SlotsHandler._schedule_load_slots'),
    Patch(advance_wal_at_promotion),
    Patch(keep_slots_in_maintenance),
    Patch(copy_failover_slots),
    Patch(keep_rolled_back_wal, uses='Ha._rewind Rewind._postgresql'),
    Patch(skip_base_backup_recovery),
    Patch(require_acknowledged_commits),
    Patch(patch_tablespace_mapping, uses='Bootstrap._postgresql'),
    Patch(tolerate_clock_steps, uses='PostmasterProcess._is_postmaster_process PostmasterProcess._postmaster_pid'),
    Patch('pgha_clock.install'),
    Patch(override_application_defaults, uses='ConfigHandler._postgresql ConfigHandler._server_parameters'),
    Patch('pgha_primary.restart_as_standby'),
    Patch('pgha_primary.keep_leader_key_lost'),
    Patch('pgha_slots.wait_for_promotion', uses='Ha._async_executor'),
    Patch('pgha_transfer.install', uses='CancellableSubprocess._process'),
    Patch('pgha_timeline.install', uses='Bootstrap._postgresql'),
    Patch('pgha_rewind.install',
          uses='Ha._rewind Rewind._postgresql Rewind._state Rewind._get_local_timeline_lsn '
               'Rewind._get_local_timeline_lsn_from_controldata'),
    Patch('pgha_refill.install', uses='Bootstrap._postgresql Ha._async_executor Ha._rewind Rewind._conn_kwargs'),
    Patch('pgha_durable.install', uses='ConfigHandler._auto_conf ConfigHandler._postgresql ConfigWriter._fd ConfigWriter._filename'),
    Patch('pgha_twophase.install', uses='Rewind._postgresql'),
    Patch('pgha_crash.install', SLOWER,
          uses='Rewind._postgresql Rewind._archive_ready_wals Rewind.cleanup_archive_status Rewind.read_postmaster_opts'),
    Patch('pgha_rewind.recheck_while_behind', uses='Rewind._postgresql'),
    Patch('pgha_rewind.recheck_after_failed_start', uses='Ha._rewind'),
    Patch('pgha_rewind.deliver_shutdown_checkpoint', 'may need a rewind after a switchover to another site'),
    Patch('pgha_walsender.install'),
    Patch('pgha_rewind.copy_if_slots_are_full', uses='Rewind._postgresql'),
    Patch('pgha_strict.install', uses='ConfigHandler._config'),
    Patch('pgha_restrict.install'),
    Patch(add_before_stop, before=FIXED_IN),
    Patch(compare_leader_key, before=FIXED_IN,
          uses='Etcd3._client Etcd3._do_refresh_lease Etcd3._lease Etcd3._name Etcd3._retry Etcd3._run_and_handle_exceptions'),
    Patch(keep_standby_names, before=STANDBYS_FIXED_IN,
          uses='ConfigHandler._config_dir ConfigHandler._postgresql ConfigHandler._postgresql_conf '
               'ConfigHandler._synchronous_standby_names'),
)


def patroni_attributes() -> dict:
    """Returns a copy of the attributes of each of Patroni's modules and classes."""
    for name in ('postgresql', 'ha', 'api', 'dcs.etcd3', '__main__'):  # they import the rest; this order avoids a circular import
        importlib.import_module('patroni.' + name)
    modules = [module for name, module in sys.modules.items() if name.split('.')[0] == 'patroni']
    classes = [value for module in modules for value in vars(module).values()
               if isinstance(value, type) and value.__module__ == module.__name__]
    return {owner: dict(vars(owner)) for owner in modules + classes}


# The first call precedes all patches.
original_attributes = functools.cache(patroni_attributes)


def assigns_attribute(method: Any, name: str) -> bool:
    function = method.__func__ if isinstance(method, (staticmethod, classmethod)) else method
    if not inspect.isfunction(function) or name not in function.__code__.co_names:
        return False
    return any(step.opname == 'STORE_ATTR' and step.argval == name for step in dis.get_instructions(function))


def require_attributes(uses: str) -> None:
    """Raises an error unless Patroni has each Class.attribute. No instance exists yet, so an assignment in a method counts too."""
    originals = original_attributes()
    classes = {owner.__name__: owner for owner in originals}
    for use in uses.split():
        owner, name = use.split('.')
        members = [member for base in classes[owner].__mro__ for member in originals.get(base, {}).items()]
        if not any(key == name or assigns_attribute(value, name) for key, value in members):
            raise AttributeError('%s has no %s' % (owner, name))


def undo_changes(before: dict) -> list:
    """Restores the result of patroni_attributes. Returns the owner, name and value of each attribute that had changed."""
    # Python itself adds submodules, and caches such as __slotnames__.
    changes = [(owner, name, value) for owner, old in before.items() for name, value in vars(owner).items()
               if (old[name] is not value if name in old else not (name.startswith('__') or inspect.ismodule(value)))]
    for owner, name, _ in changes:
        if name in before[owner]:
            setattr(owner, name, before[owner][name])
        else:
            delattr(owner, name)
    return changes


def require_fit(owner: Any, name: str, replacement: Any) -> None:
    """Raises an error unless Patroni has the attribute, and the replacement of a function accepts all its arguments."""
    if not hasattr(owner, name):
        raise AttributeError('%s has no %s' % (owner.__name__, name))
    original = inspect.getattr_static(owner, name)
    # An instance passes itself to a method, but not to a static method.
    shift = isinstance(original, staticmethod) - isinstance(replacement, staticmethod)
    original, replacement = (getattr(function, '__func__', function) for function in (original, replacement))
    if not inspect.isfunction(replacement):
        return
    parameters = inspect.signature(original).parameters.values()
    if any(p.kind is p.VAR_POSITIONAL for p in parameters):  # a decorator or an earlier patch hides them
        return
    count = sum(p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD) for p in parameters) + shift
    try:
        inspect.signature(replacement).bind(*[None] * count, **{p.name: None for p in parameters if p.kind is p.KEYWORD_ONLY})
    except TypeError:
        raise TypeError('%s.%s has other parameters' % (owner.__name__, name)) from None


def runs_without(module: str) -> bool:
    """Other programs may run assets.PatroniLauncher as a single file. Under pgha a missing module is an error."""
    return 'PGHA_LAUNCHER' not in os.environ and not importlib.util.find_spec(module)


def apply_patch(patch: Patch) -> None:
    """Applies all of a patch, or raises an error and leaves Patroni as it was."""
    install = patch.install
    if isinstance(install, str):
        module, function = install.split('.')
        if runs_without(module):
            return
        install = getattr(importlib.import_module(module), function)
    require_attributes(patch.uses)
    before = patroni_attributes()
    try:
        install()
    finally:
        changes = undo_changes(before)
    for change in changes:
        require_fit(*change)
    for change in changes:
        setattr(*change)


def report_skipped(names: list) -> None:
    """Writes the file that patroni.SkippedPatches reads."""
    if 'PGHA_SOCKET' not in os.environ:
        return
    path = os.path.join(os.path.dirname(os.environ['PGHA_SOCKET']), 'patroni-skipped')
    try:
        with open(path + '.new', 'w') as f:
            f.write(' '.join(names))
        os.replace(path + '.new', path)
    except OSError as e:
        sys.stderr.write('pgha: cannot write %s: %r\n' % (path, e))


def main():
    if not runs_without('pgha_imports'):
        import pgha_imports
        pgha_imports.select_path()
        pgha_imports.require_imports()
    from patroni.version import __version__
    skipped = []
    for patch in PATCHES:
        if patch.before and version_of(__version__) >= patch.before:
            continue
        try:
            apply_patch(patch)
        except Exception as e:
            if not patch.drawback:
                refuse('the patch %s does not fit Patroni %s: %r' % (patch.name, __version__, e))
            sys.stderr.write('pgha: Patroni %s %s, because the patch %s does not fit: %r\n' % (__version__, patch.drawback, patch.name, e))
            skipped.append(patch.name)
    report_skipped(skipped)
    from patroni.__main__ import main as patroni_main
    sys.argv[0] = 'patroni'
    return patroni_main()


if __name__ == '__main__':
    sys.exit(main())
