"""Supervises pg_rewind and pg_basebackup: one at a time, never hung, and with their errors in pgha's status."""
import contextlib
import logging
import os
import re
import threading
import time
from importlib import import_module
from pathlib import Path
from typing import Any

import pgha_unfinished as unfinished
from pgha_durable import sync_file_systems

logger = logging.getLogger(__name__)
psutil: Any = import_module('psutil')

PROGRAMS = ('pg_rewind', 'pg_basebackup')
# The kernel's default notices a lost source after two hours.
KEEPALIVES = ' connect_timeout=30 keepalives_idle=10 keepalives_interval=5 keepalives_count=4 tcp_user_timeout=30000'
STALL_SECONDS = 300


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


def watch(runner: Any, data_dir: str, done: threading.Event, stalled: threading.Event) -> None:
    """Kills a transfer that has been idle for STALL_SECONDS, and the WAL receiver orphaned by a killed pg_basebackup."""
    last, idle = None, 0
    while not done.wait(1):
        process = runner._process
        if process is None:
            continue
        with contextlib.suppress(psutil.Error):
            now = process.num_ctx_switches()
            busy = now != last or process.status() in (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP) or (
                process.name() == 'pg_rewind' and process.children())  # crash recovery
            last, idle = now, 0 if busy else idle + 1
        if idle >= STALL_SECONDS:
            stalled.set()
        if stalled.is_set() or not is_alive(process):
            kill_transfers(data_dir)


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
    try:
        unfinished.begin(data_dir, unfinished.COPY)
    except OSError as e:
        report('problem', 'the copy from the primary cannot start (%s): the user postgres must be able to create %s'
               % (e.strerror, unfinished.marker(data_dir)))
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
        use_syncfs = program == 'pg_rewind' and syncfs_reports_errors(os.uname().release)
        output = kwargs.setdefault('communicate', {})
        done, stalled = threading.Event(), threading.Event()
        watcher = threading.Thread(target=watch, args=(self, data_dir, done, stalled), daemon=True)
        watcher.start()
        try:
            status = call(self, command + ['--no-sync'] * use_syncfs, *args, **kwargs)
        finally:
            done.set()
            watcher.join()
        if use_syncfs and status == 0:
            status = sync_file_systems(data_dir)
        if program == 'pg_basebackup' and status == 0:
            unfinished.finish(data_dir)
        stderr = output.get('stderr', b'').decode('utf-8', 'replace')
        killed = status is not None and status < 0  # the last line is then only progress
        self.last_error = ('' if killed else first_error(stderr)) or '%s ended with status %s' % (program, status)
        if stalled.is_set():
            self.last_error = '%s made no progress for %d s' % (program, STALL_SECONDS)
        if program == 'pg_basebackup' and stderr:
            logger.info('%s', stderr.strip())
        if program == 'pg_basebackup' and status != 0 and not self.is_cancelled:
            report('problem', 'the last copy from the primary failed and is retried: ' + self.last_error)
        return status

    def init_without_orphans(self: Any, patroni: Any) -> None:
        mark_former_copy(patroni.postgresql, 'pg_basebackup' in kill_transfers(patroni.postgresql.data_dir))
        report('problem', '')
        init(self, patroni)

    runner.call, ha.__init__ = supervised_call, init_without_orphans
