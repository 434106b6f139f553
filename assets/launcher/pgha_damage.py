"""Keeps a node's data while the primary's is known to be damaged. The Go package integrity decides."""
import logging
from http import HTTPStatus
from importlib import import_module
from typing import Any

from pgha_rewind import NotRewound
from pgha_transfer import report

logger = logging.getLogger(__name__)


def install() -> None:
    rewind = import_module('patroni.postgresql.rewind').Rewind
    pg_rewind = rewind.pg_rewind

    def rewind_if_allowed(self: Any, source: Any) -> Any:
        launcher = import_module('__main__')
        status, reason = launcher.ask_daemon(self._postgresql, b'/v1/rewind')
        if status in (HTTPStatus.OK, HTTPStatus.NOT_FOUND):  # an older daemon knows of no damage
            return pg_rewind(self, source)
        if status == HTTPStatus.CONFLICT:
            report('problem', reason)
        else:
            logger.info('pgha: the rewind waits: %s', reason)
        raise NotRewound

    rewind.pg_rewind = rewind_if_allowed
