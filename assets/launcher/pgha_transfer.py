"""Supervises pg_rewind and pg_basebackup: one at a time, never hung, and with their errors in pgha's status."""
import contextlib
import logging
import os
import re
import threading
import time
from importlib import import_module
from pathlib import Path
from typing import Any, Iterator

import pgha_unfinished as unfinished
from pgha_durable import sync_file_systems

logger = logging.getLogger(__name__)
psutil: Any = import_module('psutil')

PROGRAMS = ('pg_rewind', 'pg_basebackup')
# A transfer cannot resume, so it outlasts a pause of a minute. TCP's backoff can double that pause.
SILENCE_SECONDS = 180
# Frequent probes notice a rebooted peer at once. The kernel's default notices a lost one after two hours.
PROBE_SECONDS = 5
PROBES = SILENCE_SECONDS // PROBE_SECONDS
KEEPALIVES = (f' connect_timeout=30 keepalives_idle={PROBE_SECONDS} keepalives_interval={PROBE_SECONDS} keepalives_count={PROBES}'
              f' tcp_user_timeout={SILENCE_SECONDS * 1000}')
# The primary's own values detect a lost replica or client within seconds.
SERVER_OPTIONS = (f' -c wal_sender_timeout={SILENCE_SECONDS}s -c tcp_keepalives_interval={PROBE_SECONDS}'
                  f' -c tcp_keepalives_count={PROBES} -c tcp_user_timeout=0')
STALL_SECONDS = 300
# The limit once another node is the primary, from which the next attempt can copy.
REPLACED_SECONDS = 10
# A failure stays in the status for this long, so that the waiting command sees each one.
RETRY_SECONDS = 5
WRITEBACK_SECONDS = 0.1


def report(kind: str, text: str) -> None:
    """Passes a 'problem' or an 'event' to the daemon (Go package databases). An empty text clears it."""
    if text:
        logger.warning('pgha: %s', text)
    if 'PGHA_SOCKET' not in os.environ:
        return
    path = Path(os.environ['PGHA_SOCKET']).with_name('patroni-' + kind)
    try:
        if text:
            path.with_suffix('.new').write_text(text, 'utf-8', 'replace')
            path.with_suffix('.new').replace(path)
        else:
            path.unlink(missing_ok=True)
    except OSError as e:
        logger.warning('pgha: cannot write %s: %r', path, e)


def is_alive(process: Any) -> bool:
    try:
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False


def target_directory(command: list[str]) -> str:
    """Returns the directory that a transfer started by Patroni writes to, or '' for any other command."""
    if command and os.path.basename(command[0]) in PROGRAMS:
        for before, word in zip(command, command[1:]):
            if before == '-D' or word.startswith('--pgdata='):
                return word.removeprefix('--pgdata=')
    return ''


def kill_transfers(data_dir: str) -> set[str]:
    """Kills all transfers into data_dir, waits for their exit, and returns the names of the programs."""
    killed = set()
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            command = process.cmdline()
            # In a container the same path is another directory.
            if target_directory(command) != data_dir or not same_parent(process.pid, data_dir):
                continue
            logger.warning('pgha: killing %s (process %d)', command[0], process.pid)
            killed.add(os.path.basename(command[0]))
            family = [process] + process.children(recursive=True)
            for member in family:
                with contextlib.suppress(psutil.NoSuchProcess):
                    member.kill()
            while any(map(is_alive, family)):
                time.sleep(0.02)
    return killed


def same_parent(pid: int, data_dir: str) -> bool:
    parent = os.path.dirname(os.path.realpath(data_dir))
    try:
        return os.path.samefile(parent, '/proc/%d/root%s' % (pid, parent))
    except OSError as e:
        return isinstance(e, PermissionError)  # a sandbox may hide the root of an earlier Patroni's child


class FailedCopies:
    """Counts the failed attempts since PostgreSQL last started. ops.CopyWatch recognizes the start of the text."""

    def __init__(self) -> None:
        self.count, self.text, self.retry_at = 0, '', 0.0

    def add(self, cause: str) -> None:
        self.count += 1
        self.text = 'the last copy from the primary failed and is retried (attempt %d): %s' % (self.count, cause)
        report('problem', self.text)

    def clear(self) -> None:
        self.count, self.text = 0, ''


failed_copies = FailedCopies()


def checkpoint_progress() -> bytes:
    """Returns a value that the daemon changes while the primary's checkpoint advances. A copy begins with that checkpoint."""
    try:
        return Path(os.environ['PGHA_SOCKET']).with_name('primary-checkpoint').read_bytes()
    except (KeyError, OSError):
        return b''


def workers(process: Any) -> list[Any]:
    """Returns the processes whose work is a transfer's. The children of pg_rewind run a crash recovery or fetch WAL."""
    children = process.children(recursive=True) if process.name() == 'pg_rewind' else []
    return [process, *children]


def activity(process: Any, data_dir: str) -> list[Any]:
    """Returns a value that changes while a transfer works. The child of pg_basebackup streams WAL even while the copy hangs, so it
    counts only after the last file."""
    counters = [worker.num_ctx_switches() for worker in workers(process)] + [checkpoint_progress()]
    if os.path.exists(os.path.join(data_dir, 'backup_manifest.tmp')):
        with contextlib.suppress(psutil.Error, AttributeError):  # a kernel may lack the counters
            counters += [child.io_counters().write_chars for child in process.children()]
    return counters


def leader_name(runner: Any) -> str:
    cluster = hasattr(runner, 'ha') and runner.ha.cluster
    return str(cluster.leader.name) if cluster and cluster.leader else ''


def watch(runner: Any, data_dir: str, done: threading.Event) -> None:
    """Kills a transfer that stays idle, and the WAL receiver orphaned by a killed pg_basebackup."""
    last, idle, source = None, 0, leader_name(runner)
    while not done.wait(1):
        process = runner._process
        if process is None:
            continue
        with contextlib.suppress(psutil.Error):
            now = activity(process, data_dir)
            busy = now != last or any(worker.status() in (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP) for worker in workers(process))
            last, idle = now, 0 if busy else idle + 1
        if idle >= STALL_SECONDS:
            runner.stall = 'made no progress for %d s' % STALL_SECONDS
        elif idle >= REPLACED_SECONDS and source and leader_name(runner) not in ('', source):
            runner.stall = 'got no answer from %s, which is no longer the primary' % source
        if runner.stall or not is_alive(process):
            kill_transfers(data_dir)


def start_writeback(path: str, start: int) -> int:
    """Starts to write a file to disk from an offset, and returns its size. This advice leaves dirty pages in the cache."""
    with contextlib.suppress(OSError), open(path, 'rb') as file:
        size = os.fstat(file.fileno()).st_size
        os.posix_fadvise(file.fileno(), start, 0, os.POSIX_FADV_DONTNEED)
        return size
    return start


def write_behind(runner: Any, done: threading.Event) -> None:
    """Lets this disk write while the primary's reads. The kernel would first collect gigabytes, for which the final sync waits."""
    offsets: dict[str, int] = {}
    while not done.wait(WRITEBACK_SECONDS):
        process = runner._process
        with contextlib.suppress(psutil.Error, OSError):
            current = {file.path for file in process.open_files() if file.mode != 'r'} if process else set()
            sizes = {path: start_writeback(path, offsets.get(path, 0)) for path in current.union(offsets)}
            offsets = {path: sizes[path] for path in current}


@contextlib.contextmanager
def supervised(runner: Any, data_dir: str, program: str) -> Iterator[None]:
    """Leaves the reason for a kill in runner.stall."""
    done, runner.stall = threading.Event(), ''
    threads = [threading.Thread(target=watch, args=(runner, data_dir, done), daemon=True)]
    if program == 'pg_basebackup':
        threads.append(threading.Thread(target=write_behind, args=(runner, done), daemon=True))
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()


def first_error(stderr: str) -> str:
    """Returns the cause of a failure. Later lines describe the cleanup."""
    lines = stderr.strip().splitlines()
    return next((line for line in lines if 'error:' in line or 'fatal:' in line), lines[-1] if lines else '')


def syncfs_reports_errors(kernel: str) -> bool:
    return [int(number) for number in re.findall(r'\d+', kernel)[:2]] >= [5, 8]


def mark_former_copy(server: Any, killed: bool) -> None:
    """Marks an unfinished copy of pgha 0.4.0. pg_basebackup writes backup_label first and pg_control last, and renames the manifest
    after its sync."""
    label = Path(server.data_dir, 'backup_label')
    copied = os.access(label, os.R_OK) and b'LABEL: pg_basebackup base backup' in label.read_bytes()
    unsynced = killed or os.path.exists(label.with_name('backup_manifest.tmp'))
    if (copied and unsynced) if server.pg_control_exists() else (copied or killed):
        unfinished.begin(server.data_dir, unfinished.COPY)


def begin_copy(data_dir: str) -> None:
    time.sleep(max(0.0, failed_copies.retry_at - time.monotonic()))
    try:
        unfinished.begin(data_dir, unfinished.COPY)
    except OSError as e:
        report('problem', 'the copy from the primary cannot start (%s): the user postgres must be able to create %s'
               % (e.strerror, unfinished.marker(data_dir)))
        raise


def finish_copy(data_dir: str) -> None:
    try:
        unfinished.finish(data_dir)
    except OSError as e:
        failed_copies.add(str(e))
        raise


def install() -> None:
    runner = import_module('patroni.postgresql.cancellable').CancellableSubprocess
    ha = import_module('patroni.ha').Ha
    call, init = runner.call, ha.__init__

    def supervised_call(self: Any, command: list[str], *args: Any, **kwargs: Any) -> Any:
        data_dir, program = target_directory(command), os.path.basename(command[0])
        if not data_dir:
            return call(self, command, *args, **kwargs)
        kill_transfers(data_dir)
        if program == 'pg_basebackup':
            begin_copy(data_dir)
        command = [word + KEEPALIVES if before == '--source-server' or word.startswith('--dbname=') else word
                   for before, word in zip([''] + command, command)]
        env = kwargs.get('env') or os.environ
        kwargs['env'] = dict(env, PGOPTIONS=env.get('PGOPTIONS', '') + SERVER_OPTIONS)
        use_syncfs = syncfs_reports_errors(os.uname().release)
        output = kwargs.setdefault('communicate', {})
        with supervised(self, data_dir, program):
            status = call(self, command + ['--no-sync'] * use_syncfs, *args, **kwargs)
        if program == 'pg_basebackup' and status == 0:
            finish_copy(data_dir)
        elif use_syncfs and status == 0:
            status = sync_file_systems(data_dir)
        stderr = output.get('stderr', b'').decode('utf-8', 'replace')
        killed = status is not None and status < 0  # the last line is then only progress
        self.last_error = ('' if killed else first_error(stderr)) or '%s ended with status %s' % (program, status)
        if self.stall:
            self.last_error = '%s %s' % (program, self.stall)
        if program == 'pg_basebackup' and stderr:
            logger.info('%s', stderr.strip())
        if program == 'pg_basebackup' and status != 0 and not self.is_cancelled:
            failed_copies.add(self.last_error)
            failed_copies.retry_at = time.monotonic() + RETRY_SECONDS
        return status

    def init_without_orphans(self: Any, patroni: Any) -> None:
        mark_former_copy(patroni.postgresql, 'pg_basebackup' in kill_transfers(patroni.postgresql.data_dir))
        report('problem', '')
        if unfinished.read_marker(patroni.postgresql.data_dir) == unfinished.COPY:
            failed_copies.text = 'the last copy from the primary failed and is retried: Patroni or its host was restarted'
        patroni.postgresql.cancellable.ha = self
        init(self, patroni)

    runner.call, ha.__init__ = supervised_call, init_without_orphans
