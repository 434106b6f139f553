"""Asks the daemon before a standby replays WAL onto files that are ahead of it. pgdata.CopySearch in Go says when that is wrong."""
from http import HTTPStatus
from importlib import import_module
from pathlib import Path
from typing import Any

import pgha_unfinished as unfinished
from pgha_transfer import failed_copies, report


def find_origin(server: Any) -> str:
    """Returns the operation that has left files ahead of the replay, or '' if there are none."""
    label = Path(server.data_dir, 'backup_label')
    if label.exists():
        return unfinished.REWIND if b'\nBACKUP METHOD: pg_rewind\n' in label.read_bytes() else unfinished.COPY
    has_crashed = server.controldata().get('Database cluster state') == 'in archive recovery'
    return unfinished.REPLAY if has_crashed else ''


def may_replay(server: Any) -> bool:
    """Marks data that must not start as unfinished, so that pgha_refill replaces it."""
    origin = find_origin(server)
    if not origin or server.is_running():
        return True
    status, reason = HTTPStatus.ACCEPTED, ''
    while status == HTTPStatus.ACCEPTED:  # the daemon takes seconds for this answer
        if server.cancellable.is_cancelled:
            return False
        status, reason = import_module('__main__').ask_daemon(server, b'/v1/replay')
    if status in (HTTPStatus.OK, HTTPStatus.NOT_FOUND):  # up to pgha 0.6.0, the daemon has no such check
        return True
    if status != HTTPStatus.CONFLICT:
        report('problem', 'PostgreSQL stays stopped until pgha has checked its data (%s). If that lasts while another node is the '
               'primary: pgha reinit %s' % (reason, server.name))
        return False
    unfinished.begin(server.data_dir, origin)
    if origin == unfinished.COPY:
        failed_copies.add(reason + '. Until the copy has ended, move no database, and change none that serves as a template')
    elif origin == unfinished.REWIND:
        report('event', 'the data must be rebuilt from the primary: ' + reason)
    return False
