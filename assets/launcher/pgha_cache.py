"""Wakes all threads that wait for Patroni's cache of etcd.

Patroni reloads the cache after a refused write, as in each switchover, and then wakes only one thread. If its loop and the demotion
both wait, the demotion may sleep until the request's timeout, while the old primary's PostgreSQL is down.
"""
import sys
import threading
from importlib import import_module


class BroadcastCondition(threading.Condition):
    def notify(self, n: int = 1) -> None:
        super().notify(sys.maxsize)  # notify_all would call this method


def install() -> None:
    setattr(import_module('patroni.dcs.etcd3'), 'Condition', BroadcastCondition)
