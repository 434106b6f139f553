"""Keeps Patroni from rewinding or deleting data that may be the only copy of acknowledged commits."""
import contextlib
import logging
import os
import shutil
import time
from importlib import import_module
from pathlib import Path
from typing import Any, Optional

import pgha_diverged as diverged
import pgha_keep as keep
import pgha_unfinished as unfinished
from pgha_durable import fsync
from pgha_reuse import links_directory, rewind_with_reuse, rewind_without_reuse
from pgha_timeline import rule
from pgha_transfer import report
from pgha_wal import has_hole, read_history, timeline_files
from pgha_walsender import is_refused_login

logger = logging.getLogger(__name__)

# In strict mode, a node waits this long for a free connection slot on the primary before it gives up the rewind.
SLOT_WAIT_SECONDS = 30
# A replica that can follow a new timeline normally does so within this time.
RECHECK_SECONDS = 15
# Writes are paused while the shutdown checkpoint is on its way. After this time a rewind is the lesser harm.
DELIVERY_SECONDS = 5
# Nothing asks again later whether the data of a failed rewind may be deleted.
CLEANUP_ATTEMPTS = 5
# The status names a directory with this file (Go package programs).
KEPT_MARKER = 'pgha_kept'
# A disk that is this full, and has less than AMPLE_BYTES free, costs local backups (Go package diskuse).
LOW_PERCENT = 85
AMPLE_BYTES = 10 << 30


class NotRewound(Exception):
    """Leaves Patroni's rewind before it deletes the data directory."""


def fork_point(history: list[Any], timeline: Optional[int]) -> tuple[int, bool]:
    """Returns the LSN at which the primary's history left a timeline (0 if unknown), and whether a restore abandoned the timeline."""
    lines = [line for line in history if line[0] <= (timeline or 0)]
    if not lines:
        return 0, False
    parent, lsn, reason = lines[-1][:3]
    return lsn if parent == timeline else 0, reason.startswith(('before ', 'after ', 'at restore point'))


def hidden_fork(history: list[Any], timeline: Optional[int]) -> int:
    """Returns the LSN at which a restore left a timeline before the end that the history gives it, or 0.

    A recovery that follows timeline 3 and stops within timeline 2 records its position as the end of 3. Patroni and pg_rewind read
    only the line of 2, so a node on that timeline would keep the commits that the restore has discarded.
    """
    end, _ = fork_point(history, timeline)
    return min((int(line[1]) for line in history if line[1] < end and line[0] > timeline), default=0)


def loses_no_commits(server: Any, rewind: Any, fork: int) -> bool:
    """Whether the WAL proves that a rewind discards no commit. A node whose promotion was abandoned may be a standby again."""
    in_recovery, timeline, lsn = rewind._get_local_timeline_lsn_from_controldata()
    if not timeline or not lsn:
        return False
    fork = fork or diverged.branch_point(server, timeline, rewind.primary_history)
    if not fork:
        return False
    if in_recovery:
        return diverged.standby_has_no_commits(server, timeline, fork, lsn) and diverged.can_rewind_standby(server, timeline)
    return diverged.primary_has_no_commits(server, timeline, fork, lsn)


def create_marker(marker: Path) -> None:
    """Creates a named pipe, which pg_rewind ignores. It would delete a regular file before it fetches the last data."""
    marker.unlink(missing_ok=True)
    try:
        os.mkfifo(marker, 0o600)
    except OSError as e:
        logger.warning('pgha: an interruption at the end of the rewind cannot be detected: %r', e)
        marker.touch()
    fsync(marker.parent)


def boot_witness() -> Optional[Path]:
    """Returns the file that shows that a rewind began since the boot. The socket's directory is in memory."""
    return Path(os.environ['PGHA_SOCKET']).with_name('patroni-rewind') if 'PGHA_SOCKET' in os.environ else None


def begin_rewind(data_dir: str) -> None:
    create_marker(Path(data_dir, unfinished.REWIND_START))
    if witness := boot_witness():
        witness.touch()
    unfinished.begin(data_dir, unfinished.REWIND)


def release_unchanged(data_dir: str) -> bool:
    """Unmarks data that the rewind of a killed Patroni has not changed. The times of the files prove that only until a reboot."""
    witness = boot_witness()
    provable = witness and witness.exists() and Path(data_dir, unfinished.REWIND_START).exists()
    if not provable or unfinished.pending(data_dir) != unfinished.REWIND or unfinished.half_rewound(data_dir):
        return False
    unfinished.unmark(data_dir)
    return True


def tablespaces(data_dir: str) -> list[Path]:
    """A location may also serve another major version. If PG_VERSION is damaged, only unshared locations are returned."""
    major = 0
    with contextlib.suppress(OSError, ValueError):
        major = int(Path(data_dir, 'PG_VERSION').read_text())
    pattern = 'PG_%d_*' % major if major else 'PG_*'
    locations = [list(link.resolve().glob(pattern)) for link in Path(data_dir).glob('pg_tblspc/*') if link.is_symlink()]
    return [path for paths in locations if major or len(paths) == 1 for path in paths]


def margin(total: int) -> int:
    """Returns the space that a copy must leave free on a file system of this size, as node.AdmitCopy does for pgha reinit."""
    return min(total - total // 100 * LOW_PERCENT + 1, AMPLE_BYTES)


def require_free_space(data_dir: str) -> None:
    """Raises OSError unless each file system has room for a second copy of its data."""
    needed: dict[int, int] = {}
    for location in [Path(data_dir)] + tablespaces(data_dir):
        size, device = 0, location.stat().st_dev
        for parent, directories, files in os.walk(location):
            directories[:] = [name for name in directories if name not in ('pg_wal', 'pgsql_tmp')]
            size += sum(os.lstat(os.path.join(parent, name)).st_size for name in files)
        needed[device] = needed.get(device, 0) + size
        usage = shutil.disk_usage(location)
        required = needed[device] + margin(usage.total)
        if usage.free < required:
            raise OSError('no room for a second copy: %s needs %d MB and has %d MB free'
                          % (location.parent, required >> 20, usage.free >> 20))


def move_aside(server: Any, kind: str, reason: str) -> str:
    """Renames the data directory, so that Patroni copies the primary. Returns the new path, or '' after reporting the obstacle.

    No empty directory takes its place. A reload in Patroni's main thread could put postgresql.conf there, which would count as data.
    """
    data_dir = os.path.normpath(server.data_dir)
    aside = '%s.%s-%s' % (data_dir, kind, time.strftime('%Y%m%dT%H%M%S', time.gmtime()))
    try:
        require_free_space(data_dir)
        if os.path.islink(data_dir):  # the new copy would be on another disk
            raise OSError(data_dir + ' is a symbolic link')
        unfinished.move(data_dir, aside)
    except OSError as e:
        report('problem', '%s. PostgreSQL stays stopped, because the data cannot be moved aside (%s). Fix that, or save %s elsewhere '
               'and then delete it with: pgha reinit --discard %s' % (reason, e, data_dir, server.name))
        return ''
    server.set_role('uninitialized')
    report('problem', '')
    report('event', '%s. The data was moved to %s, and the node is rebuilt' % (reason, aside))
    return aside


def delete_aside(aside: str) -> None:
    """Tablespace and WAL directories may also hold other copies, so only the files of this one are deleted."""
    with contextlib.suppress(FileNotFoundError):  # the remains of an interrupted deletion must not start
        Path(aside, 'global', 'pg_control').unlink()
        fsync(Path(aside, 'global'))
    for location in tablespaces(aside):
        shutil.rmtree(location)
    for path in timeline_files(str(Path(aside, 'pg_wal'))):
        path.unlink()
    shutil.rmtree(aside)


def replace_failed(ha: Any, reason: str) -> None:
    aside = move_aside(ha.state_handler, 'failed', reason)
    if aside:
        ha.failed_copy = aside, ha.cluster.leader and ha.cluster.leader.name


def clean_up_failed(server: Any, aside: str, other_source: bool) -> None:
    for _ in range(CLEANUP_ATTEMPTS):
        action, _reason = keep.ask(server, keep.CLEANUP, {'other_source': other_source})
        if action == keep.DELETE:
            delete_aside(aside)
        if action != keep.ASK_AGAIN:
            return
        time.sleep(1)


def keep_aside(server: Any, reason: str) -> None:
    if aside := move_aside(server, 'aside', reason):
        with contextlib.suppress(OSError):  # the event names the directory too
            Path(aside, KEPT_MARKER).touch()
            fsync(aside)


def keep_data(server: Any, action: str, reason: str) -> None:
    if action == keep.STAY:
        report('problem', reason)
    elif action == keep.MOVE_ASIDE:
        keep_aside(server, reason)


def guarded_rewind(ha: Any, pg_rewind: Any, source: Any) -> bool:
    """Runs with PostgreSQL stopped. False lets Patroni delete the data directory."""
    server, rewind = ha.state_handler, ha._rewind
    in_recovery, timeline, lsn = rewind._get_local_timeline_lsn_from_controldata()
    fork, restored = fork_point(rewind.primary_history, timeline)
    history = read_history(server.wal_dir, timeline or 0)
    if history and not diverged.has_same_ancestors(history, timeline, rewind.primary_history):
        fork = 0  # that is the end of another timeline with this number
    hidden = hidden_fork(rewind.primary_history, timeline)
    if hidden:
        fork, restored = hidden, True
    facts = {'timeline': timeline, 'fork': fork, 'end': lsn, 'standby': in_recovery, 'restored': restored, 'hole': has_hole(server),
             'asynchronous': not ha.is_synchronous_mode(), 'forced': (timeline or 0) < rule(ha, 'keep_below')}
    if facts['asynchronous'] or facts['forced']:  # an ordinary rejoin need not read its WAL
        facts['no_commits'] = loses_no_commits(server, rewind, fork)
    action, reason = keep.ask(server, keep.HIDDEN_FORK if hidden else keep.DIVERGED, facts)
    if action == keep.DELETE:
        logger.warning('pgha: the primary is copied, because %s', reason or 'pg_rewind cannot find where the restore left this timeline')
        return False
    if action == keep.REPLACE:
        replace_failed(ha, reason)
    if action != keep.REWIND:
        keep_data(server, action, reason)
        raise NotRewound

    def rewind_from(login: Any) -> bool:
        if restored or not 0 < fork <= (lsn or 0):
            return rewind_without_reuse(rewind, pg_rewind, login)
        result = rewind_with_reuse(rewind, pg_rewind, login, timeline)
        fsync(server.wal_dir)
        return result

    begin_rewind(server.data_dir)
    succeeded = rewind_from(source)
    if not succeeded and not server.cancellable.is_cancelled and is_refused_login(server.cancellable.last_error):
        succeeded = rewind_from(dict(source, replication='database'))  # pg_rewind changes nothing before its login
    if succeeded or not unfinished.half_rewound(server.data_dir):
        unfinished.unmark(server.data_dir)  # a successful transfer has synced the data
    if succeeded:
        return True
    action, reason = keep.ask(server, keep.FAILED_REWIND, facts)
    if action == keep.DELETE:
        return False
    if action != keep.REPLACE:
        keep_data(server, action, reason)
    elif not server.cancellable.is_cancelled and rewind.check_leader_is_not_in_recovery(source):
        replace_failed(ha, 'the rewind failed (%s)' % server.cancellable.last_error)
    raise NotRewound


def remember_history(rewind: Any) -> None:
    """Keeps the timeline history that Patroni reads from the primary. The copy in etcd may be outdated."""
    check, log = rewind._check_timeline_and_lsn, rewind._log_primary_history

    def forget_and_check(self: Any, leader: Any) -> None:
        self.primary_history = []
        check(self, leader)
        if leader.data.get('role') in ('master', 'primary') and has_hole(self._postgresql):
            self._state = import_module('patroni.postgresql.rewind').REWIND_STATUS.NEED
        ends = [line[1] for line in self.primary_history]
        if ends != sorted(ends):
            _, timeline, lsn = self._get_local_timeline_lsn()
            if 0 < hidden_fork(self.primary_history, timeline) < (lsn or 0):
                self._state = import_module('patroni.postgresql.rewind').REWIND_STATUS.NEED

    def keep_and_log(self: Any, history: list[Any], index: int) -> None:
        self.primary_history = history
        log(history, index)

    rewind._check_timeline_and_lsn, rewind._log_primary_history = forget_and_check, keep_and_log


def recheck_while_behind() -> None:
    """Repeats the check for divergence while a running replica stays on an older timeline than the primary.

    Patroni checks once. For a stopped replica it reads the control file, although the WAL may continue past the fork.
    """
    rewind = import_module('patroni.postgresql.rewind').Rewind
    needed = rewind.rewind_or_reinitialize_needed_and_possible

    def needed_after_recheck(self: Any, leader: Any) -> Any:
        server, now = self._postgresql, time.monotonic()
        primary = leader and leader.data.get('timeline')
        behind = primary and server.state == 'running' and server.role == 'replica' and server.is_running() and (
            server.received_timeline() or server.get_replica_timeline() or primary) < primary
        if not behind or not hasattr(self, 'recheck_at'):
            self.recheck_at = now + RECHECK_SECONDS
        elif now >= self.recheck_at:
            self.recheck_at = now + RECHECK_SECONDS
            self.trigger_check_diverged_lsn()
        return needed(self, leader)

    rewind.rewind_or_reinitialize_needed_and_possible = needed_after_recheck


def recheck_after_failed_start() -> None:
    """Repeats the check for divergence if PostgreSQL has stopped during its first start after a rewind.

    Patroni skips the check until that start succeeds, which it never does if the primary has changed and lacks the WAL of the rewind.
    """
    ha = import_module('patroni.ha').Ha
    post_recover = ha.post_recover

    def forget_rewind_after_failure(self: Any) -> Any:
        failure = post_recover(self)
        if failure and self._rewind.executed and not self._rewind.failed:
            self._rewind.reset_state()
        return failure

    ha.post_recover = forget_rewind_after_failure


def sends_wal_to(server: Any, host: str) -> bool:
    """Whether a WAL sender serves the host. At a shutdown it exits once the standby has flushed all WAL."""
    errors, postmaster = import_module('psutil').Error, server.is_running()
    with contextlib.suppress(errors):
        for child in postmaster.children() if postmaster else []:
            with contextlib.suppress(errors):
                title = ' '.join(child.cmdline())
                if ' walsender ' in title and ' %s(' % host in title:
                    return True
    return False


def deliver_shutdown_checkpoint() -> None:
    """Spares the old primary a rewind after a switchover to another site, during which it is tagged nosync.

    A shutdown switches the WAL segment. Patroni releases the leader key once the standby has the switch record, but up to 16 MB
    of padding and the shutdown checkpoint must still cross the link.
    """
    ha = import_module('patroni.ha').Ha
    release = ha.release_leader_key_voluntarily

    def deliver(self: Any, last_lsn: Optional[int]) -> None:
        request = last_lsn and self.patroni.nosync and self.cluster and self.cluster.failover
        target = request and request.candidate and self.cluster.get_member(request.candidate, False)
        deadline = time.monotonic() + DELIVERY_SECONDS
        while target and time.monotonic() < deadline and sends_wal_to(self.state_handler, target.conn_kwargs().get('host')):
            time.sleep(0.05)

    def deliver_and_release(self: Any, last_lsn: Optional[int] = None) -> Any:
        try:
            deliver(self, last_lsn)
        except Exception as e:  # the key must be released in any case
            logger.warning('pgha: cannot wait for the delivery of the shutdown checkpoint: %r', e)
        return release(self, last_lsn)

    ha.release_leader_key_voluntarily = deliver_and_release


def copy_if_slots_are_full() -> None:
    """Ends a deadlock of strict mode: commits wait for this node, and occupy the connection slots that pg_rewind needs.

    Replication connections have their own slots. If one confirms the primary, the rewind proceeds, fails, and is replaced by a copy.
    """
    rewind = import_module('patroni.postgresql.rewind').Rewind
    check = rewind.check_leader_is_not_in_recovery

    def check_by_any_connection(self: Any, source: dict[str, Any]) -> Any:
        server, result = self._postgresql, check(source)
        now = time.monotonic()
        first, last = getattr(self, 'refused', (now, now))
        if result or not server.config.get('pgha_strict'):
            return result
        try:
            with server.get_replication_connection_cursor(host=source.get('host'), port=source.get('port')) as cursor:
                cursor.execute('SHOW in_hot_standby')
                if cursor.fetchone()[0] != 'off':
                    return None
        except Exception as e:
            logger.info('pgha: the primary accepts no replication connection either: %r', e)
            return None
        self.refused = (first if now - last < 2 * SLOT_WAIT_SECONDS else now), now
        return now - self.refused[0] >= SLOT_WAIT_SECONDS

    rewind.check_leader_is_not_in_recovery = check_by_any_connection


def install() -> None:
    rewind = import_module('patroni.postgresql.rewind').Rewind
    ha = import_module('patroni.ha').Ha
    init, clone, execute, pg_rewind = ha.__init__, ha.clone, rewind.execute, rewind.pg_rewind

    def init_and_link(self: Any, patroni: Any) -> None:
        init(self, patroni)
        self._rewind.ha, self.failed_copy = self, ('', '')
        shutil.rmtree(links_directory(self.state_handler), ignore_errors=True)  # left by an interrupted rewind

    def execute_or_keep(self: Any, leader: Any) -> Any:
        with contextlib.suppress(NotRewound):
            return execute(self, leader)

    def clone_and_clean_up(self: Any, member: Any = None, *args: Any, **kwargs: Any) -> Any:
        result = clone(self, member, *args, **kwargs)
        started = result and self.state_handler.is_running()  # Patroni does not tell a refused start from a slow one
        aside, source = self.failed_copy
        if started:
            self.failed_copy = '', ''
        if started and aside:
            try:
                clean_up_failed(self.state_handler, aside, not member or member.name != source)
            except OSError as e:
                logger.warning('pgha: cannot delete %s: %r', aside, e)
        return result

    ha.__init__, ha.clone = init_and_link, clone_and_clean_up
    rewind.execute, rewind.pg_rewind = execute_or_keep, lambda self, source: guarded_rewind(self.ha, pg_rewind, source)
    remember_history(rewind)
