"""Archives the waiting WAL during Patroni's crash recovery instead of before it, and archives no segment twice."""
import copy
import threading
from importlib import import_module
from typing import Any

# The largest wal_keep_size that all platforms accept.
KEEP_ALL_WAL = '2097151MB'


def install() -> None:
    rewind = import_module('patroni.postgresql.rewind').Rewind
    runner = import_module('patroni.postgresql.cancellable').CancellableSubprocess
    recover = rewind.ensure_clean_shutdown

    def recover_while_archiving(self: Any) -> Any:
        server = self._postgresql
        archiver, recovery = copy.copy(self), copy.copy(self)
        archiver._postgresql = copy.copy(server)
        archiver._postgresql.cancellable = runner()  # a runner has one process at a time
        # Patroni deletes all archive marks to keep the WAL for pg_rewind, which queues archived segments again and forgets failed ones.
        recovery._archive_ready_wals = recovery.cleanup_archive_status = lambda: None
        recovery.read_postmaster_opts = lambda: dict(self.read_postmaster_opts(), wal_keep_size=KEEP_ALL_WAL)
        thread = threading.Thread(target=archiver._archive_ready_wals, daemon=True)
        thread.start()
        try:
            return recover(recovery)
        finally:
            while thread.is_alive():  # a replica deletes WAL without archiving it
                if server.cancellable.is_cancelled:
                    archiver._postgresql.cancellable.cancel()
                thread.join(0.1)

    rewind.ensure_clean_shutdown = recover_while_archiving
