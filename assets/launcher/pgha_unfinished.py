"""Marks a data directory while an operation fills or deletes it. internal/pg/patroni/unfinished.go has the same rule and its reasons."""
import contextlib
import os
from pathlib import Path

from pgha_durable import fsync, sync_file_systems, write_file

INITDB, COPY, REWIND, DELETION, UNKNOWN = 'initdb', 'pg_basebackup', 'pg_rewind', 'deletion', 'operation'
# A standby has crashed, and cannot repeat its replay (pgha_replay).
REPLAY = 'replay'
ATTRIBUTE = 'user.pgha.unfinished'
# This file in the data directory has the start time of a rewind. It is the only marker that pgha 0.4.0 writes and reads.
REWIND_START = 'pgha_rewind_started'


def marker(data_dir: str) -> Path:
    return Path(os.path.normpath(data_dir) + '.unfinished')


def read_attribute(data_dir: str) -> bytes:
    try:
        return os.getxattr(data_dir, ATTRIBUTE)
    except OSError:
        return b''


def write_attribute(data_dir: str, operation: str) -> None:
    os.setxattr(data_dir, ATTRIBUTE, operation.encode())
    fsync(data_dir)


def read_marker(data_dir: str) -> str:
    if not os.path.lexists(marker(data_dir)):
        return read_attribute(data_dir).decode(errors='replace')
    try:
        return marker(data_dir).read_text(errors='replace').strip() or UNKNOWN
    except OSError:
        return UNKNOWN


def is_empty(data_dir: str) -> bool:
    return not os.path.exists(data_dir) or all(name == 'lost+found' or name.startswith('.') for name in os.listdir(data_dir))


def started_by_patroni(data_dir: str) -> bool:
    try:
        return b'"--cluster_name=' in Path(data_dir, 'postmaster.opts').read_bytes()
    except OSError:
        return False


def half_rewound(data_dir: str) -> bool:
    """Whether pg_rewind has changed the relation maps, which precede all pages and WAL. After a power cut, False proves nothing."""
    try:
        started = Path(data_dir, REWIND_START).stat().st_mtime_ns
    except FileNotFoundError:
        return False
    return any(path.stat().st_mtime_ns > started for path in Path(data_dir).glob('base/*/pg_filenode.map'))


def pending(data_dir: str) -> str:
    """Returns the operation that has left the data unfinished, or ''."""
    operation = read_marker(data_dir)
    if operation and not is_empty(data_dir) and not started_by_patroni(data_dir):
        return operation
    return REWIND if half_rewound(data_dir) else ''


def begin(data_dir: str, operation: str) -> None:
    """Precedes the first write. PostgreSQL must be stopped."""
    with contextlib.suppress(FileNotFoundError):
        Path(data_dir, 'postmaster.opts').unlink()
        fsync(data_dir)
    try:
        write_file(marker(data_dir), operation.encode() + b'\n')
    except OSError as file_error:
        try:
            write_attribute(data_dir, operation)
        except OSError:
            raise file_error


def finish(data_dir: str) -> None:
    """Follows the last write."""
    if sync_file_systems(data_dir) != 0:
        raise OSError('cannot sync the file systems of ' + data_dir)
    unmark(data_dir)


def unmark(data_dir: str) -> None:
    """Removes the markers of data that is on disk or unchanged."""
    if read_attribute(data_dir):
        os.removexattr(data_dir, ATTRIBUTE)
        fsync(data_dir)
    for path in (marker(data_dir), Path(data_dir, REWIND_START)):
        if os.path.lexists(path):
            path.unlink()
            fsync(path.parent)


def move(data_dir: str, target: str) -> None:
    """Renames a data directory. Unfinished data stays marked if its file system has extended attributes."""
    if operation := pending(data_dir):
        with contextlib.suppress(OSError):
            write_attribute(data_dir, operation)
    os.rename(data_dir, target)
    fsync(os.path.dirname(data_dir))
    unmark(data_dir)
