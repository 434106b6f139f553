"""Makes a forced promotion skip the timeline numbers that unreachable nodes may use.

PostgreSQL takes the first number without a history file, so skipped numbers get a placeholder. The placeholders
stay: a standby fetches the history file of every number between its own timeline and the primary's.
"""
import logging
from importlib import import_module
from pathlib import Path
from typing import Any

from pgha_durable import fsync, write_file
from pgha_wal import HISTORY_PLACEHOLDER, history_files, history_name, timeline_of

logger = logging.getLogger(__name__)


def rule(ha: Any, name: str) -> int:
    """Returns a field of patroni.TimelineRules, or 0."""
    rules = ha.cluster and ha.cluster.config and ha.cluster.config.data.get('pgha_timelines')
    if not isinstance(rules, dict) or rules.get('system') != ha.cluster.initialize:
        return 0
    value = rules.get(name)
    return value if isinstance(value, int) else 0


def reserve(wal_dir: str, current: int, first_free: int) -> None:
    """Clients wait meanwhile, so only the directory is synced. A power cut can leave a placeholder empty, which means the same.

    On a replica that has been streaming, the daemon has already written all but the first.
    """
    for timeline in range(current + 1, first_free):
        path = Path(wal_dir, history_name(timeline))
        if not path.exists():
            path.touch(0o600)
            path.write_bytes(HISTORY_PLACEHOLDER)
    fsync(wal_dir)


def complete_history(wal_dir: str) -> None:
    """Writes the files below the newest history file that a base backup omits. A standby on an earlier timeline needs them all."""
    newest = next((path for path in history_files(wal_dir) if path.read_bytes() not in (HISTORY_PLACEHOLDER, b'')), None)
    if not newest:
        return
    entries = [line for line in newest.read_bytes().splitlines(keepends=True) if line[:1].isdigit()]
    ancestors = {int(line.split()[0]): b''.join(entries[:i]) for i, line in enumerate(entries)}
    for timeline in range(2, timeline_of(newest.name)):
        path = Path(wal_dir, history_name(timeline))
        if not path.exists():
            write_file(path, ancestors.get(timeline) or HISTORY_PLACEHOLDER)


def try_to_complete_history(wal_dir: str) -> None:
    try:
        complete_history(wal_dir)
    except (OSError, ValueError) as e:  # this node matters more than a standby that is far behind
        logger.warning('pgha: cannot complete the timeline history files: %r', e)


def release_unused(wal_dir: str) -> None:
    """Removes the placeholders of an interrupted promotion. PostgreSQL would take the last one as its recovery target, and not start."""
    for path in history_files(wal_dir):
        if path.read_bytes() not in (HISTORY_PLACEHOLDER, b''):
            return
        path.unlink()


def install() -> None:
    server = import_module('patroni.postgresql').Postgresql
    ha = import_module('patroni.ha').Ha
    etcd = import_module('patroni.dcs.etcd3').Etcd3
    enforce, pre_promote, start, set_history = ha.enforce_primary_role, server._pre_promote, server.start, etcd.set_history_value
    bootstrap = import_module('patroni.postgresql.bootstrap').Bootstrap
    create_replica = bootstrap.create_replica

    def create_replica_with_history(self: Any, *args: Any) -> Any:
        # After a recovery there are hundreds of files. Otherwise the first promotion would write them, while clients wait.
        status = create_replica(self, *args)
        if status == 0:
            try_to_complete_history(str(Path(self._postgresql.data_dir, 'pg_wal')))  # wal_dir needs the version, which is unknown yet
        return status

    def enforce_primary_role(self: Any, *args: Any) -> Any:
        self.state_handler.first_free_timeline = rule(self, 'next')
        return enforce(self, *args)

    def pre_promote_and_reserve(self: Any) -> bool:
        if not pre_promote(self):
            return False
        try_to_complete_history(self.wal_dir)
        first_free = getattr(self, 'first_free_timeline', 0)
        try:
            if first_free and not any(timeline_of(path.name) >= first_free for path in history_files(self.wal_dir)):
                reserve(self.wal_dir, self.pg_control_timeline() or 1, first_free)
        except OSError as e:
            logger.error('pgha: cannot skip to timeline %d: %r', first_free, e)
            return False
        return True

    def release_and_start(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            release_unused(self.wal_dir)
        except OSError as e:
            logger.warning('pgha: cannot check the timeline history files: %r', e)
        return start(self, *args, **kwargs)

    def set_changed_history(self: Any, value: str) -> Any:
        # After a skipped number Patroni considers the history outdated in every cycle.
        cluster = self.cluster
        return bool(cluster and cluster.history and cluster.history.value == value) or set_history(self, value)

    ha.enforce_primary_role, etcd.set_history_value = enforce_primary_role, set_changed_history
    server._pre_promote, server.start = pre_promote_and_reserve, release_and_start
    bootstrap.create_replica = create_replica_with_history
