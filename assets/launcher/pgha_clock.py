"""Makes Patroni measure its timeouts with a clock that never steps."""
import sys
import time
from typing import Any


def since_boot() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class SteadyTime:
    """A proxy for the time module, whose time() ignores every step of the clock after Patroni's start."""

    def __init__(self, original: Any, booted: float) -> None:
        self._original = original
        self._booted = booted

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)

    def time(self) -> float:
        return self._booted + since_boot()


def install() -> None:
    """Replaces the time module in all of Patroni's modules, because they compare each other's readings. The log keeps the time of day.

    After a forward step, Patroni would call its loop hung, and demote a primary whose request to etcd seems to have timed out.
    After a backward step, a replica would stop renewing its lease.
    """
    booted = time.time() - since_boot()
    for name, module in list(sys.modules.items()):
        original = vars(module).get('time') if name.split('.')[0] == 'patroni' else None
        if hasattr(original, 'monotonic'):
            setattr(module, 'time', SteadyTime(original, booted))
