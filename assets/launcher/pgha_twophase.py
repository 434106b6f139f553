"""Keeps PostgreSQL 17 and later from losing a prepared transaction during recovery.

A rewind, a backup or an interrupted checkpoint can leave a file in pg_twophase that is newer than the checkpoint at which recovery
starts. PostgreSQL does not load that file, and tries to delete it under a name with the wrong epoch. Replay then finds the file and
skips the PREPARE record. This module deletes such files before each start, as older versions of PostgreSQL do themselves.

A restore runs this file as a program, with PostgreSQL's directory of programs and the data directory as arguments.
patroni.TwoPhaseScript must therefore list each pgha module that is imported at the top.
"""
import logging
import os
import re
import subprocess
import sys
import tempfile
from importlib import import_module
from pathlib import Path
from typing import Any, Optional

from pgha_wal import format_lsn, format_padded_lsn, parse_lsn, segment_files, segment_name, segment_start, timeline_of

logger = logging.getLogger(__name__)

# From PostgreSQL 17 on, the name of a state file is the epoch and the transaction ID. Such numbers do not wrap around.
STATE_FILE = re.compile('[0-9A-F]{16}')
# A checkpoint record that starts this close to the end of a segment may continue in the next one.
MAX_CHECKPOINT_BYTES = 256


class UnknownCheckpoint(Exception):
    """The checkpoint at which recovery starts cannot be read."""


class FetchFailed(UnknownCheckpoint):
    """restore_command did not deliver the segment with the checkpoint."""

    def __init__(self, segment: str, cause: Exception) -> None:
        super().__init__('cannot fetch the WAL segment %s: %s' % (segment, cause))
        self.segment = segment


def decide_replayed(names: list[str], epoch: int, next_xid: int) -> list[str]:
    """Returns the state files whose transactions began after a checkpoint, and so are in its WAL. Older ones may be the only copy."""
    return [name for name in names if STATE_FILE.fullmatch(name) and int(name, 16) >= epoch << 32 | next_xid]


def require_match(pattern: str, text: str, source: str) -> tuple[str, ...]:
    found = re.search(pattern, text, re.MULTILINE)
    if not found:
        raise UnknownCheckpoint('%s has unexpected contents' % source)
    return found.groups()


class StoppedServer:
    def __init__(self, bin_dir: str, data_dir: str) -> None:
        self.bin_dir = bin_dir
        self.data_dir = Path(data_dir).absolute()

    def run(self, program: str, *args: str) -> str:
        done = subprocess.run([os.path.join(self.bin_dir, program), *args], cwd=self.data_dir, env=dict(os.environ, LC_ALL='C'),
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, errors='replace')
        if done.returncode or 'CRC checksum' in done.stdout + done.stderr:  # pg_controldata only warns of a damaged file
            raise UnknownCheckpoint((done.stderr or done.stdout).strip() or '%s exited with status %d' % (program, done.returncode))
        return done.stdout

    def provide_segment(self, target: Path, segment_size: int) -> None:
        """Takes the WAL segment with the name of target from pg_wal, or else from the archive."""
        name = target.name
        # The segment in which a timeline ends may exist only under the name of its successor.
        local = [path for path in segment_files(str(self.data_dir / 'pg_wal'))
                 if segment_start(path.name, segment_size) == segment_start(name, segment_size) and path.name >= name]
        if local:
            target.symlink_to(local[0])
            return
        command = self.run('postgres', '-D', '.', '-C', 'restore_command').strip()
        if not command:
            raise UnknownCheckpoint('the WAL segment %s is missing' % name)
        values = {'%f': name, '%p': str(target.relative_to(self.data_dir)), '%r': '0' * 24, '%%': '%'}
        try:
            self.run('/bin/sh', '-c', re.sub('%[fpr%]', lambda found: values[found[0]], command))
        except UnknownCheckpoint as e:
            raise FetchFailed(name, e) from e

    def describe_record(self, timeline: int, lsn: int, segment_size: int) -> str:
        # pg_waldump takes the segment size from any file of its directory, and fails on a preallocated one.
        # Backups and rewinds skip names with this prefix.
        with tempfile.TemporaryDirectory(prefix='pgsql_tmp.', dir=self.data_dir) as directory:
            def dump_with(segment: int) -> str:
                self.provide_segment(Path(directory, segment_name(timeline, segment * segment_size, segment_size)), segment_size)
                return self.run('pg_waldump', '-p', directory, '-t', str(timeline), '-s', format_lsn(lsn), '-n', '1')

            first, offset = divmod(lsn, segment_size)
            try:
                return dump_with(first)
            except UnknownCheckpoint:
                if segment_size - offset > MAX_CHECKPOINT_BYTES:
                    raise
                return dump_with(first + 1)

    def next_transaction(self) -> tuple[int, int]:
        """Returns the epoch and the next transaction ID of the checkpoint at which recovery will start."""
        control = self.run('pg_controldata', '.')
        try:
            label = (self.data_dir / 'backup_label').read_text(errors='replace')
        except FileNotFoundError:  # PostgreSQL copies the label's checkpoint to the control file before it removes the label
            epoch, xid = require_match(r"^Latest checkpoint's NextXID: +(\d+):(\d+)$", control, 'pg_control')
            return int(epoch), int(xid)
        size, = require_match(r'^Bytes per WAL segment: +([1-9]\d*)$', control, 'pg_control')
        segment, location = require_match(r'\(file ([0-9A-F]{24})\)\nCHECKPOINT LOCATION: ([0-9A-F]+/[0-9A-F]+)$', label, 'backup_label')
        timeline, checkpoint = timeline_of(segment), parse_lsn(location)
        record = self.describe_record(timeline, checkpoint, int(size))
        pattern = r'lsn: %s, .*CHECKPOINT_.*; tli %d;.*; xid (\d+):(\d+);' % (format_padded_lsn(checkpoint), timeline)
        epoch, xid = require_match(pattern, record, 'the WAL at %s' % format_lsn(checkpoint))
        return int(epoch), int(xid)

    def delete_replayed_state(self) -> None:
        directory = self.data_dir / 'pg_twophase'
        names = [path.name for path in directory.glob('*') if STATE_FILE.fullmatch(path.name)]
        if not names:
            return
        for name in decide_replayed(names, *self.next_transaction()):
            logger.info('pgha: deleting pg_twophase/%s, so that recovery takes this prepared transaction from the WAL', name)
            (directory / name).unlink()
        descriptor = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def prepare_recovery(bin_dir: str, data_dir: str) -> Optional[Exception]:
    """Returns the reason if PostgreSQL must not start."""
    try:
        StoppedServer(bin_dir, data_dir).delete_replayed_state()
    except (OSError, UnknownCheckpoint) as e:
        return e
    return None


def install() -> None:
    postmaster = import_module('patroni.postgresql.postmaster').PostmasterProcess
    rewind = import_module('patroni.postgresql.rewind').Rewind
    report = import_module('pgha_transfer').report
    start, single_user_mode = postmaster.start, rewind.single_user_mode

    def may_start(postgres: str, data_dir: str) -> bool:
        reason = prepare_recovery(os.path.dirname(postgres), data_dir)
        if reason:
            report('problem', 'PostgreSQL stays stopped, because its recovery could lose prepared transactions (%s). '
                   'Fix that, or copy the primary with pgha reinit' % reason)
        return not reason

    def prepare_and_start(pgcommand: str, data_dir: str, *args: Any, **kwargs: Any) -> Any:
        return start(pgcommand, data_dir, *args, **kwargs) if may_start(pgcommand, data_dir) else None

    def prepare_and_recover(self: Any, *args: Any, **kwargs: Any) -> Any:
        server = self._postgresql
        return single_user_mode(self, *args, **kwargs) if may_start(server.pgcommand('postgres'), server.data_dir) else 1

    postmaster.start = staticmethod(prepare_and_start)
    rewind.single_user_mode = prepare_and_recover


if __name__ == '__main__':
    failure = prepare_recovery(*sys.argv[1:])
    if isinstance(failure, FetchFailed):
        print(failure.segment)  # the restore may then choose a backup that does not need it
    sys.exit(str(failure) if failure else 0)
