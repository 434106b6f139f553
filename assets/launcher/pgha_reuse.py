"""Keeps pg_rewind from fetching WAL that this node has or does not need. pg_rewind has no option for that.

A relay edits its query for the file list, and passes all other queries unchanged. The list omits the segments that the primary has not
written yet, and this node's segments from before the fork.
"""
import contextlib
import logging
import os
import shutil
from importlib import import_module
from pathlib import Path
from typing import Any, Iterator

from pgha_diverged import has_same_ancestors, segment_size
from pgha_relay import relay
from pgha_wal import is_segment_name, parse_lsn, read_history, segment_start, timeline_of

logger = logging.getLogger(__name__)

PAGE = 8192


def is_common(name: str, size: int, history: list[Any], timeline: int) -> bool:
    """Whether a segment of a node on this timeline lies entirely in the primary's history."""
    return any(timeline_of(name) == line[0] <= timeline and segment_start(name, size) + size <= line[1] for line in history)


def require_same_ancestors(wal_dir: str, history: list[Any], timeline: int) -> None:
    if not has_same_ancestors(read_history(wal_dir, timeline), timeline, history):
        raise ValueError('timeline %d has another origin on the primary' % timeline)


def choose_segments(rewind: Any, source: dict[str, Any], timeline: int, size: int) -> tuple[list[str], list[str]]:
    """Returns the local segments to keep and the primary's unwritten segments. Streaming delivers all later WAL."""
    kept, connection = [], import_module('patroni.postgresql.connection')
    options = '-c statement_timeout=5000 -c search_path=pg_catalog'
    with connection.get_connection_cursor(connect_timeout=3, options=options, **source) as cursor:
        for path in Path(rewind._postgresql.wal_dir).iterdir():
            if not (is_segment_name(path.name) and is_common(path.name, size, rewind.primary_history, timeline)):
                continue
            # The first and the last page reveal a recycled or incomplete file.
            cursor.execute('SELECT pg_catalog.pg_read_binary_file(%s, start, %s, true) FROM (VALUES (0), (%s)) AS pages (start)',
                           ('pg_wal/' + path.name, PAGE, size - PAGE))
            with path.open('rb') as file:
                if all(row[0] is None or bytes(row[0]) == os.pread(file.fileno(), PAGE, start)
                       for row, start in zip(cursor.fetchall(), (0, size - PAGE))):
                    kept.append(path.name)
        cursor.execute("SELECT name, pg_catalog.pg_current_wal_insert_lsn() FROM pg_catalog.pg_ls_dir('pg_wal', true, false) AS name")
        return kept, [name for name, end in cursor.fetchall() if is_segment_name(name) and segment_start(name, size) > parse_lsn(end)]


def links_directory(server: Any) -> Path:
    """Is outside the data directory, where pg_rewind deletes all unlisted files, and usually on the file system of the WAL."""
    return Path(os.path.realpath(server.wal_dir if os.path.islink(server.wal_dir) else server.data_dir) + '-rewind-links')


@contextlib.contextmanager
def preserved(server: Any, names: list[str]) -> Iterator[None]:
    links = links_directory(server)
    shutil.rmtree(links, ignore_errors=True)
    links.mkdir(0o700)
    try:
        for name in names:
            os.link(Path(server.wal_dir, name), links / name)
        yield
    finally:
        for link in list(links.iterdir()):
            link.replace(Path(server.wal_dir, link.name))
        shutil.rmtree(links)


def edit_query(kind: bytes, body: bytes, hidden: list[str]) -> bytes:
    if kind == b'Q' and body.startswith(b'WITH RECURSIVE files '):
        paths = ','.join('pg_wal/' + name for name in hidden).encode()
        return b"SELECT * FROM (%s) AS listed (path) WHERE NOT path = ANY ('{%s}')\0" % (body[:-1], paths)
    return body


def rewind_without_reuse(rewind: Any, pg_rewind: Any, source: Any) -> bool:
    """Runs pg_rewind directly, unless the source is a WAL sender, which needs the relay's translation."""
    if 'replication' not in source:
        return bool(pg_rewind(rewind, source))
    try:
        with relay(source, lambda _, body: body) as local:
            return bool(pg_rewind(rewind, local))
    except (OSError, ValueError) as e:
        logger.warning('pgha: cannot rewind through a WAL sender: %r', e)
        return False


def rewind_with_reuse(rewind: Any, pg_rewind: Any, source: Any, timeline: int) -> bool:
    """Runs pg_rewind through the relay, or directly if the preparation fails. The local WAL must reach the fork."""
    server = rewind._postgresql
    with contextlib.ExitStack() as stack:
        try:
            require_same_ancestors(server.wal_dir, rewind.primary_history, timeline)
            kept, unwritten = choose_segments(rewind, source, timeline, segment_size(server))
            stack.enter_context(preserved(server, kept))
            local = stack.enter_context(relay(source, lambda kind, body: edit_query(kind, body, kept + unwritten)))
        except Exception as e:
            logger.warning('pgha: pg_rewind fetches all WAL of the primary: %r', e)
            stack.close()
            return rewind_without_reuse(rewind, pg_rewind, source)
        succeeded = pg_rewind(rewind, local)
    logger.info('pgha: the rewind from %s skipped %d common and %d unwritten WAL segments', source['host'], len(kept), len(unwritten))
    return bool(succeeded)
