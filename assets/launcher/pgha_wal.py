"""Parses and formats WAL positions and file names for all other modules, and checks the WAL before a crash recovery.

The first part corresponds to the Go package wal, and that package's testdata/names.json tests both. The second part finds out whether
a crash recovery would reach the acknowledged commits, because the recovery itself ends at the first unreadable record.

A restore loads this module without the launcher: patroni.TwoPhaseScript must list each pgha module that it imports.
"""
import logging
import re
import struct
from importlib import import_module
from pathlib import Path
from typing import Any

from pgha_durable import fsync

logger = logging.getLogger(__name__)

SEGMENT_NAME = re.compile('[0-9A-F]{24}')
HISTORY_NAME = re.compile(r'[0-9A-F]{8}\.history')
# The content of a history file that only reserves its timeline number.
HISTORY_PLACEHOLDER = b'# the number of this timeline is taken\n'

PAGE_BYTES = 8192
# The size of a checkpoint record. pg_waldump fails if its end position is the start of the first record on a page.
CHECKPOINT_BYTES = 120
LONG_HEADER_BYTES = 40
# The position of xlp_pageaddr in a page's header.
ADDRESS_OFFSET = 8
# Copies and backups leave out files with this prefix.
HOLE_MARKER = 'pgsql_tmp.wal-hole'


def parse_lsn(text: str) -> int:
    high, low = text.split('/')
    return int(high, 16) << 32 | int(low, 16)


def format_lsn(lsn: int) -> str:
    return '%X/%X' % divmod(lsn, 1 << 32)


def format_padded_lsn(lsn: int) -> str:
    """Returns a position as pg_waldump prints it, such as 0/03000050."""
    return '%X/%08X' % divmod(lsn, 1 << 32)


def is_segment_name(name: str) -> bool:
    return bool(SEGMENT_NAME.fullmatch(name))


def segment_name(timeline: int, lsn: int, segment_bytes: int) -> str:
    """Returns the name of the segment that contains a position."""
    return '%08X%08X%08X' % (timeline, lsn >> 32, lsn % (1 << 32) // segment_bytes)


def segment_start(name: str, segment_bytes: int) -> int:
    return (int(name[8:16], 16) << 32) + int(name[16:], 16) * segment_bytes


def history_name(timeline: int) -> str:
    return '%08X.history' % timeline


def timeline_of(name: str) -> int:
    """Returns the timeline in the name of a segment or a history file."""
    return int(name[:8], 16)


def timeline_files(wal_dir: str) -> list[Path]:
    """Returns the files whose names begin with a timeline: segments, history files, and those that end in .partial or .backup."""
    return sorted(Path(wal_dir).glob('[0-9A-F]' * 8 + '*'))


def segment_files(wal_dir: str) -> list[Path]:
    """Returns the segments in a directory, ordered by timeline and then by position."""
    return [path for path in timeline_files(wal_dir) if is_segment_name(path.name)]


def history_files(wal_dir: str) -> list[Path]:
    """Returns the history files in a directory, the newest first."""
    return [path for path in reversed(timeline_files(wal_dir)) if HISTORY_NAME.fullmatch(path.name)]


def read_history(wal_dir: str, timeline: int) -> list[Any]:
    """Returns the lines of a timeline's history file, or none if it cannot be read."""
    try:
        text = Path(wal_dir, history_name(timeline)).read_text(errors='replace')
    except OSError:
        return []
    return list(import_module('patroni.postgresql.misc').parse_history(text))


def promotion_point(server: Any, timeline: int) -> int:
    """Returns the start of a timeline, or 0 if this node does not know it."""
    lines = read_history(server.wal_dir, timeline)
    return int(lines[-1][1]) if lines else 0


def hole_marker(server: Any) -> Path:
    return Path(str(server.data_dir), HOLE_MARKER)


def has_hole(server: Any) -> bool:
    """Whether recovery has ended amid the WAL. The data may then have later changes, which neither replay nor pg_rewind undoes."""
    return hole_marker(server).exists()


def waldump_command(server: Any, timeline: int, start: int, end: int, segment_bytes: int) -> list[str]:
    # Without names, pg_waldump takes the segment size from any file, and fails on a preallocated one.
    segments = [segment_name(timeline, lsn, segment_bytes) for lsn in (start, end - 1)]
    return [server.pgcommand('pg_waldump'), '-p', server.wal_dir, '-s', format_lsn(start), '-e', format_lsn(end), *segments]


def is_readable(server: Any, timeline: int, start: int, end: int, segment_bytes: int) -> bool:
    if end % PAGE_BYTES <= LONG_HEADER_BYTES:  # pg_waldump fails if it is to end before the first record of a page
        end -= end % PAGE_BYTES
    ends_in_first_record = end % PAGE_BYTES == 0 and end - start <= CHECKPOINT_BYTES  # pg_waldump fails then too
    if end <= start or ends_in_first_record:
        return True
    return bool(server.cancellable.call(waldump_command(server, timeline, start, end, segment_bytes) + ['-q']) == 0)


def is_written(server: Any, timeline: int, page: int, segment_bytes: int) -> bool:
    """Whether a page has its own address, unlike an empty or a recycled one."""
    address = struct.pack('=Q', page)
    try:
        with open(Path(server.wal_dir, segment_name(timeline, page, segment_bytes)), 'rb') as segment:
            segment.seek(page % segment_bytes + ADDRESS_OFFSET)
            return segment.read(len(address)) == address
    except OSError:
        return False


def continues_after_gap(server: Any, timeline: int, start: int, end: int, segment_bytes: int) -> bool:
    """Tells a hole in unreadable WAL from the early end on a disk that was rolled back."""
    page = end - end % PAGE_BYTES
    if is_written(server, timeline, page + PAGE_BYTES, segment_bytes):
        return True
    last_page = (end - 1) // PAGE_BYTES * PAGE_BYTES
    if end % segment_bytes == 0:  # a switched segment ends with zeros
        last_page = end - segment_bytes
    return is_written(server, timeline, last_page, segment_bytes) and not is_readable(server, timeline, start, last_page, segment_bytes)


def recovery_reaches(server: Any, timeline: int, lsn: int) -> bool:
    """Reads all WAL that a crashed primary would replay up to a position, and marks a hole. Other nodes' timelines are not judged."""
    control = server.controldata()
    own_timeline = int(control.get("Latest checkpoint's TimeLineID", 0))
    if control.get('Database cluster state') == 'in archive recovery' or not 0 < own_timeline <= timeline:
        return True
    start = parse_lsn(control["Latest checkpoint's REDO location"])
    if timeline > own_timeline:  # no checkpoint has followed the promotion
        start = promotion_point(server, timeline)
    end = max(lsn, parse_lsn(control['Latest checkpoint location']))
    segment_bytes = int(control['Bytes per WAL segment'])
    if not 0 < start < lsn or is_readable(server, timeline, start, end, segment_bytes):
        return True
    if continues_after_gap(server, timeline, start, end, segment_bytes) and not server.cancellable.is_cancelled:
        logger.error('pgha: the WAL is damaged before its end; check the disk')
        hole_marker(server).touch()
        fsync(server.data_dir)
    return False


def recover_if_complete(rewind: Any, marks: list[tuple[int, int]]) -> Any:
    """Runs beside Patroni's loop, because the WAL may have many gigabytes. Patroni tries once, and then starts a standby."""
    if all(recovery_reaches(rewind._postgresql, *mark) for mark in marks):
        return type(rewind).ensure_clean_shutdown(rewind)
    logger.warning('pgha: the WAL lacks acknowledged commits; starting as a standby without crash recovery')
    return True
