"""Asks the daemon before this node's data is rewound or deleted. The Go package datasafety decides, and explains the names below."""
import logging
from http import HTTPStatus
from importlib import import_module
from typing import Any
from urllib.parse import urlencode

logger = logging.getLogger(__name__)

DIVERGED, HIDDEN_FORK, FAILED_REWIND, CLEANUP = 'diverged', 'hidden-fork', 'failed-rewind', 'cleanup'
STAY, MOVE_ASIDE, REPLACE, REWIND, DELETE = 'stay', 'aside', 'replace', 'rewind', 'delete'
ASK_AGAIN = ''


def ask(server: Any, occasion: str, facts: dict[str, Any]) -> tuple[str, str]:
    """Returns the action and its reason. Facts are numbers or flags."""
    known = {name: int(value) for name, value in facts.items() if value}
    query = urlencode({'occasion': occasion, **known})
    status, body = import_module('__main__').ask_daemon(server, b'/v1/rewind?' + query.encode())
    if status == HTTPStatus.CONFLICT:
        return STAY, body
    if status == HTTPStatus.OK and body:
        action, _, reason = body.partition(' ')
        return action, reason
    if status in (HTTPStatus.OK, HTTPStatus.NOT_FOUND):
        return answer_for_old_daemon(occasion, set(known))
    logger.info('pgha: the data stays as it is for now: %s', body)
    return ASK_AGAIN, ''


def answer_for_old_daemon(occasion: str, facts: set[str]) -> tuple[str, str]:
    """Up to pgha 0.5.0, the daemon names no action. It meets this launcher during the rollback of an upgrade."""
    if occasion == CLEANUP:
        return STAY if 'other_source' in facts else DELETE, ''
    is_lossy = 'forced' in facts or 'asynchronous' in facts and 'restored' not in facts
    if 'hole' in facts or is_lossy and 'no_commits' not in facts:
        return MOVE_ASIDE, 'this node may have the only copy of some commits'
    if occasion == DIVERGED:
        return REWIND, ''
    return DELETE if 'restored' in facts else REPLACE, ''
