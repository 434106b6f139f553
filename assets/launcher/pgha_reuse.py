"""Keeps pg_rewind from fetching WAL and pages that this node has or does not need. pg_rewind has no option for that.

A relay edits two of its queries, and passes unknown queries unchanged:
- The file list omits WAL segments that the primary has not written yet, and this node's segments from before the fork.
- Read requests omit pages that have a full image in the WAL between the last common checkpoint and the fork. Recovery overwrites
  these pages before the data is consistent, whatever they contain, as it does with the torn pages of a base backup.
"""
import contextlib
import logging
import os
import re
import shutil
import struct
import subprocess
from concurrent.futures import Future, ThreadPoolExecutor
from importlib import import_module
from pathlib import Path
from typing import Any, Callable, Iterator

from pgha_relay import relay

logger = logging.getLogger(__name__)

PAGE, PAGES_PER_FILE = 8192, 131072
SEGMENT = re.compile('[0-9A-F]{24}')
# Matches only the main fork in the default tablespace, and no image that is marked "for WAL verification".
IMAGE = re.compile(rb'blkref #\d+: rel 1663/(\d+/\d+) blk (\d+) FPW(?=,|$)')
# The start of pg_rewind's Bind message. Three text arrays follow: paths, offsets and lengths.
FETCH = b'\0fetch_chunks_stmt\0\0\0\0\3'
# For each relation file, one byte per page: 1 if the WAL has an image of the page.
Images = dict[bytes, bytearray]


def segment_start(name: str, size: int) -> int:
    return (int(name[8:16], 16) << 32) + int(name[16:], 16) * size


def is_common(name: str, size: int, history: list[Any], timeline: int) -> bool:
    """Whether a segment of a node on this timeline lies entirely in the primary's history."""
    return any(int(name[:8], 16) == line[0] <= timeline and segment_start(name, size) + size <= line[1] for line in history)


def parse_lsn(text: str) -> int:
    high, low = text.split('/')
    return int(high, 16) << 32 | int(low, 16)


def choose_segments(rewind: Any, source: dict[str, Any], timeline: int, size: int) -> tuple[list[str], list[str]]:
    """Returns the local segments to keep and the primary's unwritten segments. Streaming delivers all later WAL."""
    kept, connection = [], import_module('patroni.postgresql.connection')
    with connection.get_connection_cursor(connect_timeout=3, options='-c statement_timeout=5000', **source) as cursor:
        for path in Path(rewind._postgresql.wal_dir).iterdir():
            if not (SEGMENT.fullmatch(path.name) and is_common(path.name, size, rewind.primary_history, timeline)):
                continue
            # The first and the last page reveal a recycled or incomplete file.
            cursor.execute('SELECT pg_catalog.pg_read_binary_file(%s, start, %s, true) FROM (VALUES (0), (%s)) AS pages (start)',
                           ('pg_wal/' + path.name, PAGE, size - PAGE))
            with path.open('rb') as file:
                if all(row[0] is None or bytes(row[0]) == os.pread(file.fileno(), PAGE, start)
                       for row, start in zip(cursor.fetchall(), (0, size - PAGE))):
                    kept.append(path.name)
        cursor.execute("SELECT name, pg_catalog.pg_current_wal_insert_lsn() FROM pg_catalog.pg_ls_dir('pg_wal', true, false) AS name")
        return kept, [name for name, end in cursor.fetchall() if SEGMENT.fullmatch(name) and segment_start(name, size) > parse_lsn(end)]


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


def find_images(server: Any, timeline: int, start: int, fork: int) -> tuple[int, Images]:
    """Returns the last checkpoint between start and the fork, and the page images between that checkpoint and the fork."""
    def dump(first: int, only: str) -> Iterator[bytes]:
        command = [server.pgcommand('pg_waldump'), '-p', server.wal_dir, '-t', str(timeline), only,
                   '-s', '%X/%X' % divmod(first, 1 << 32), '-e', '%X/%X' % divmod(fork, 1 << 32)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            yield from process.stdout or ()
        if process.returncode:
            raise OSError('pg_waldump ended with status %d' % process.returncode)

    images: Images = {}
    if not 0 < start < fork or server.major_version < 150000:  # 14 lacks --fullpage, which also excludes records with user text
        return fork, images
    try:
        start = max(parse_lsn(lsn.decode()) for line in dump(start, '--rmgr=XLOG')
                    for lsn in re.findall(rb'lsn: (\S+), prev \S+ desc: CHECKPOINT_(?:ONLINE|SHUTDOWN)', line))
        for line in dump(start, '--fullpage'):
            for relation, block in IMAGE.findall(line):
                number, page = divmod(int(block), PAGES_PER_FILE)
                pages = images.setdefault(b'base/' + relation + (b'.%d' % number if number else b''), bytearray())
                pages.extend(bytes(max(0, page + 1 - len(pages))))
                pages[page] = 1
    except (OSError, ValueError) as e:
        logger.info('pgha: pg_rewind fetches all changed pages: %r', e)
        return fork, {}
    return start, images


def needed_length(pages: bytearray, offset: int, length: int, file_size: int) -> int:
    """Returns the length of a read request without the pages at its end that have an image. A request that extends the file is kept."""
    if offset % PAGE or length % PAGE or offset + length > min(file_size, len(pages) * PAGE):
        return length
    return len(pages[offset // PAGE:(offset + length) // PAGE].rstrip(b'\1')) * PAGE


def shorten_reads(body: bytes, images: Images, data_dir: str) -> bytes:
    """pg_rewind accepts short reads, because the primary can truncate a file at any time."""
    arrays, end = [], len(FETCH)
    for _ in range(3):
        start, end = end, end + 4 + struct.unpack_from('!I', body, end)[0]
        arrays.append(body[start + 5:end - 1].split(b','))
    if len(arrays[0]) != len(arrays[1]):  # a file name has a comma
        return body
    lengths = b'{%s}' % b','.join(
        b'%d' % needed_length(images[path], int(offset), int(length), os.path.getsize(os.path.join(data_dir, path.decode())))
        if (path := quoted[1:-1]) in images else length for quoted, offset, length in zip(*arrays))
    return body[:start] + struct.pack('!I', len(lengths)) + lengths + body[end:]


def edit_query(kind: bytes, body: bytes, hidden: list[str], scan: 'Future[tuple[int, Images]]', data_dir: str) -> bytes:
    if kind == b'Q' and body.startswith(b'WITH RECURSIVE files '):
        scan.result()  # with the list, pg_rewind starts to change the WAL files
        paths = ','.join('pg_wal/' + name for name in hidden).encode()
        return b"SELECT * FROM (%s) AS listed (path) WHERE NOT path = ANY ('{%s}')\0" % (body[:-1], paths)
    if kind == b'B' and body.startswith(FETCH):
        return shorten_reads(body, scan.result()[1], data_dir)
    return body


def recovery_starts_by(data_dir: str, lsn: int) -> bool:
    """Checks that recovery will replay the images. pg_rewind writes no label if it had nothing to change."""
    label = Path(data_dir, 'backup_label')
    return not label.exists() or parse_lsn(label.read_text().removeprefix('START WAL LOCATION:').split()[0]) <= lsn


def rewind_with_reuse(rewind: Any, pg_rewind: Any, source: Any, timeline: int, fork: int, on_query: Callable[[], None]) -> bool:
    """Runs pg_rewind through the relay, or directly if the preparation fails. The local WAL must reach the fork."""
    server = rewind._postgresql

    def edit(kind: bytes, body: bytes) -> bytes:
        on_query()
        return edit_query(kind, body, kept + unwritten, scan, server.data_dir)

    with contextlib.ExitStack() as stack:
        try:
            control = server.controldata()
            if (int(control['Database block size']), int(control['Blocks per segment of large relation'])) != (PAGE, PAGES_PER_FILE):
                raise ValueError('PostgreSQL was built with another page size or file size')
            kept, unwritten = choose_segments(rewind, source, timeline, int(control['Bytes per WAL segment']))
            stack.enter_context(preserved(server, kept))
            local = stack.enter_context(relay(source, edit))
            scan = stack.enter_context(ThreadPoolExecutor()).submit(
                find_images, server, timeline, getattr(rewind, 'checkpoint_before_crash', 0), fork)
        except Exception as e:
            logger.warning('pgha: pg_rewind fetches all WAL of the primary: %r', e)
            stack.close()
            return bool(pg_rewind(rewind, source))
        succeeded = pg_rewind(rewind, local)
    checkpoint, images = scan.result()
    logger.info('pgha: the rewind from %s skipped %d common and %d unwritten WAL segments, and up to %d pages',
                source['host'], len(kept), len(unwritten), sum(pages.count(1) for pages in images.values()))
    return bool(succeeded) and recovery_starts_by(server.data_dir, checkpoint)
