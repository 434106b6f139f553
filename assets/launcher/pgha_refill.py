"""Keeps Patroni from starting unfinished data, and replaces that data with a copy once another node is the primary.

Patroni sees such a directory as empty. It then needs none of its files, gives up the leader key, and waits for a primary.
"""
import contextlib
import logging
import os
from importlib import import_module
from pathlib import Path
from typing import Any

import pgha_unfinished as unfinished
from pgha_durable import fsync
from pgha_replay import may_replay
from pgha_rewind import keep_aside, release_unchanged, replace_failed
from pgha_transfer import failed_copies, report

logger = logging.getLogger(__name__)

PROCEED, WAIT, MOVE_ASIDE = 'proceed', 'wait', 'move aside'


def decide_refill(operation: str, has_primary: bool) -> str:
    """Returns what precedes Patroni's bootstrap, which deletes the data. Only a partial copy and discarded data are worthless."""
    if operation and not has_primary:
        return WAIT
    return PROCEED if operation in ('', unfinished.COPY, unfinished.DELETION) else MOVE_ASIDE


def describe(operation: str) -> str:
    if operation == unfinished.REPLAY:
        return 'PostgreSQL has crashed just after a database was copied or moved, and another start would give that database wrong rows'
    return 'an unfinished %s has left the data inconsistent' % operation


def report_waiting(operation: str) -> None:
    report('problem', describe(operation) + '. It is rebuilt when another node is the primary and failover is not paused')


def keep_unreplayed(ha: Any, leader: Any) -> None:
    """The data may have the newest commits, so it stays in place until the primary answers. A lost primary holds its key for a while."""
    server, rewind = ha.state_handler, ha._rewind
    if rewind.check_leader_is_not_in_recovery(rewind._conn_kwargs(leader, server.config.rewind_credentials)):
        keep_aside(server, describe(unfinished.REPLAY))
    else:
        report_waiting(unfinished.REPLAY)


def unmounted_disk() -> str:
    """Returns a mount point that held the database and is not mounted, or ''. The daemon keeps the list."""
    try:
        points = os.fsdecode(Path(os.environ['PGHA_MOUNTS']).read_bytes()).splitlines()
    except (KeyError, OSError):
        return ''
    return next((point for point in points if os.path.isabs(point) and not os.path.ismount(point)), '')


def unmark_finished(data_dir: str) -> str:
    """Returns the pending operation. Without one, it removes a stale marker."""
    operation = unfinished.pending(data_dir)
    if not operation:
        with contextlib.suppress(OSError):  # PostgreSQL reports a read-only disk better
            unfinished.unmark(data_dir)
    return operation


def remove_empty_lock_file(data_dir: str) -> None:
    """PostgreSQL refuses to start with the file that a power cut during its last start can leave."""
    lock = Path(data_dir, 'postmaster.pid')
    if lock.exists() and not lock.read_bytes().strip(b'\0'):
        lock.unlink()


def begin_deletion(data_dir: str) -> None:
    """Never fails, because a deletion is the remedy for a full disk. Without pg_control, no version of pgha starts the remains."""
    try:
        unfinished.begin(data_dir, unfinished.DELETION)
    except OSError as e:
        logger.warning('pgha: if this deletion is interrupted, run pgha reinit --discard: %r', e)
    with contextlib.suppress(OSError):
        Path(data_dir, 'global', 'pg_control').unlink()
        fsync(Path(data_dir, 'global'))


def mark_operations(server: Any, bootstrap: Any) -> None:
    """pgha_transfer marks a copy, and pgha_rewind a rewind."""
    remove, initdb, create_replica = server.remove_data_directory, bootstrap._initdb, bootstrap.create_replica

    def mark_and_remove(self: Any) -> None:
        if not Path(self.data_dir).is_symlink():  # Patroni deletes only the link
            begin_deletion(self.data_dir)
        remove(self)
        if unfinished.is_empty(self.data_dir):
            unfinished.finish(self.data_dir)

    def mark_and_initdb(self: Any, config: Any) -> bool:
        unfinished.begin(self._postgresql.data_dir, unfinished.INITDB)
        if not initdb(self, config):
            return False
        unfinished.finish(self._postgresql.data_dir)
        return True

    def remove_and_create_replica(self: Any, *args: Any) -> Any:
        if unfinished.pending(self._postgresql.data_dir):
            self._postgresql.remove_data_directory()
            report('problem', failed_copies.text)
        self._postgresql.copying = True
        try:
            return create_replica(self, *args)
        finally:
            self._postgresql.copying = False

    server.remove_data_directory, bootstrap._initdb, bootstrap.create_replica = mark_and_remove, mark_and_initdb, remove_and_create_replica


def install() -> None:
    server = import_module('patroni.postgresql').Postgresql
    ha = import_module('patroni.ha').Ha
    init, bootstrap, is_empty, start = ha.__init__, ha.bootstrap, server.data_directory_empty, server.start

    def init_and_check(self: Any, patroni: Any) -> None:
        init(self, patroni)  # ends the transfers of an earlier Patroni
        with contextlib.suppress(OSError):  # Patroni reports an inaccessible directory
            if release_unchanged(self.state_handler.data_dir):
                self.state_handler.set_role('demoted')
            if operation := unmark_finished(self.state_handler.data_dir):
                report_waiting(operation)
            remove_empty_lock_file(self.state_handler.data_dir)

    def is_empty_or_unfinished(self: Any) -> bool:
        # Between two attempts to copy, Patroni asks in order to delete the first one.
        return bool(is_empty(self) or not getattr(self, 'copying', False) and unfinished.pending(self.data_dir))

    def has_version_file(self: Any) -> bool:
        # Patroni reads pg_control only if this holds, and a rewind reads it after it has marked the data.
        return not is_empty(self) and Path(self.data_dir, 'PG_VERSION').is_file()

    def bootstrap_when_safe(self: Any) -> Any:
        if point := unmounted_disk():
            return 'waiting until %s is mounted' % point
        operation = unfinished.pending(self.state_handler.data_dir)
        action = decide_refill(operation, not self.cluster.is_unlocked())
        if action == PROCEED:
            return bootstrap(self)
        if action == WAIT:
            report_waiting(operation)
        elif operation == unfinished.REPLAY:
            self._async_executor.try_run_async('moving the data aside', keep_unreplayed, args=(self, self.cluster.leader))
        else:
            self._async_executor.try_run_async('moving the data aside', replace_failed, args=(self, describe(operation)))
        return describe(operation)

    def start_if_finished(self: Any, *args: Any, **kwargs: Any) -> Any:
        if unmark_finished(self.data_dir) or not may_replay(self):
            return False
        failed_copies.clear()
        report('problem', '')
        return start(self, *args, **kwargs)

    ha.__init__, ha.bootstrap = init_and_check, bootstrap_when_safe
    server.data_directory_empty, server._version_file_exists, server.start = is_empty_or_unfinished, has_version_file, start_if_finished
    mark_operations(server, import_module('patroni.postgresql.bootstrap').Bootstrap)
