"""Proves from the WAL that a diverged node has no commit that the primary lacks. Whatever cannot be read proves nothing."""
import os
import subprocess
from typing import Any

from pgha_wal import CHECKPOINT_BYTES, read_history, segment_files, segment_start, timeline_of, waldump_command

# Earlier versions of pg_rewind take a standby's timeline from its last checkpoint, which may precede its promotion.
FIRST_WITH_RECOVERY_TIMELINE = 160000


def decide_branch_point(local: list[Any], primary: list[Any]) -> int:
    """Takes two timeline histories. Returns the start of the local timeline if the primary has all WAL before it, or else 0."""
    if not local or len(primary) < len(local):
        return 0
    last = len(local) - 1
    parent, start = local[last][:2]
    same_ancestors = all(tuple(ours[:2]) == tuple(theirs[:2]) for ours, theirs in zip(local[:last], primary))
    reaches_start = primary[last][0] == parent and all(line[1] >= start for line in primary[last:])
    return int(start) if same_ancestors and reaches_start else 0


def branch_point(server: Any, timeline: int, primary_history: list[Any]) -> int:
    """Returns the start of a timeline that the primary never followed, as after an abandoned promotion, or 0."""
    return decide_branch_point(read_history(server.wal_dir, timeline), primary_history)


def has_same_ancestors(local: list[Any], timeline: int, primary: list[Any]) -> bool:
    """Takes two timeline histories. Two promotions can choose the same number, and their segments then have equal names."""
    return [tuple(line[:2]) for line in local] == [tuple(line[:2]) for line in primary if line[0] < timeline]


def segment_size(server: Any) -> int:
    return int(server.controldata()['Bytes per WAL segment'])


def find_transaction(server: Any, timeline: int, start: int, end: int) -> 'subprocess.CompletedProcess[bytes]':
    command = waldump_command(server, timeline, start, end, segment_size(server)) + ['-r', 'Transaction', '-n', '1']
    return subprocess.run(command, capture_output=True, env=dict(os.environ, LC_ALL='C'))


def no_commits_between(server: Any, timeline: int, start: int, end: int) -> bool:
    dump = find_transaction(server, timeline, start, end)
    return dump.returncode == 0 and b'rmgr:' not in dump.stdout


def primary_has_no_commits(server: Any, timeline: int, fork: int, shutdown: int) -> bool:
    """Whether no transaction ended between the fork and the shutdown checkpoint."""
    return shutdown <= fork or no_commits_between(server, timeline, fork, shutdown + CHECKPOINT_BYTES)


def standby_has_no_commits(server: Any, timeline: int, fork: int, replayed: int) -> bool:
    """Whether no transaction ended after the fork. A standby may have more WAL than it has replayed, also on a later timeline."""
    segments = [path.name for path in segment_files(server.wal_dir)]
    if not segments or timeline_of(max(segments)) > timeline:
        return False
    if replayed > fork and not no_commits_between(server, timeline, fork, replayed):
        return False
    size = segment_size(server)
    dump = find_transaction(server, timeline, fork, segment_start(max(segments), size) + size)
    has_read_all = dump.returncode == 0 or b'error in WAL record at' in dump.stderr  # recovery would end at that record too
    return has_read_all and b'rmgr:' not in dump.stdout


def can_rewind_standby(server: Any, timeline: int) -> bool:
    if server.major_version >= FIRST_WITH_RECOVERY_TIMELINE:
        return True
    return bool(server.controldata().get("Latest checkpoint's TimeLineID") == str(timeline))
