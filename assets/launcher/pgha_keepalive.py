"""Keeps a connection to Patroni's REST API open for further reads, if the client asks for it with the header Pgha-Keep-Alive.

Patroni speaks HTTP/1.0 and sends no Content-Length, so each health check would cost both ends a TLS handshake.
"""
import contextlib
import io
import socket
import threading
import time
from importlib import import_module
from typing import Any

# Each kept connection occupies a thread, and newer versions have a pool of 32.
MAX_CONNECTIONS = 12
IDLE_SECONDS = 15
# After this time, a new handshake verifies both certificates again.
LIFETIME_SECONDS = 30


class KeptConnections:
    """The open connections, which must neither delay Patroni's shutdown nor outlive its certificate."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._open: set[socket.socket] = set()
        self._closed_listener: Any = None

    def admit(self, connection: socket.socket, listener: socket.socket) -> bool:
        with self._lock:
            if listener is self._closed_listener:
                return False
            if len(self._open) < MAX_CONNECTIONS:
                self._open.add(connection)
            return connection in self._open

    def forget(self, connection: socket.socket) -> None:
        with self._lock:
            self._open.discard(connection)

    def end_all(self, listener: socket.socket) -> None:
        """Lets the current responses finish. SSLSocket's own shutdown would make them unencrypted."""
        with self._lock:
            self._closed_listener = listener
            for connection in self._open:
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(connection, socket.SHUT_RD)


def with_length(response: bytes, keep: bool) -> bytes:
    head, _, body = response.partition(b'\r\n\r\n')
    lines = [line for line in head.split(b'\r\n') if not line.lower().startswith((b'content-length:', b'connection:'))]
    lines.append(b'Content-Length: %d' % len(body))
    lines.append(b'Connection: keep-alive' if keep else b'Connection: close')
    return b'\r\n'.join([*lines, b'', body])


def serve_requests(handler: Any, kept: KeptConnections) -> None:
    wire, listener = handler.wfile, handler.server.socket
    expires = time.monotonic() + LIFETIME_SECONDS
    while True:
        handler.handle_one_request()
        if handler.wfile is wire:  # the client has not asked, and has its response
            return
        response = handler.wfile.getvalue()
        handler.wfile = wire
        keep = time.monotonic() < expires and kept.admit(handler.connection, listener)
        try:
            handler.connection.settimeout(IDLE_SECONDS)
            wire.write(with_length(response, keep))
            if not keep or not handler.rfile.peek(1):
                return
        except OSError:  # the client is gone or silent
            return
        finally:
            handler.connection.settimeout(1)  # bounds the wait for the client's part of the TLS shutdown


def install() -> None:
    api = import_module('patroni.api')
    parse_request = api.RestApiHandler.parse_request
    kept = KeptConnections()

    def parse_and_buffer(self: Any) -> Any:
        valid = parse_request(self)
        if valid and 'Pgha-Keep-Alive' in self.headers and self.command.startswith(('GET', 'OPTIONS')):
            self.wfile = io.BytesIO()
        return valid

    def handle(self: Any) -> None:
        try:
            serve_requests(self, kept)
        finally:
            kept.forget(self.connection)

    def ending_connections(original: Any) -> Any:
        def stop(self: Any) -> None:
            kept.end_all(self.socket)
            original(self)

        return stop

    api.RestApiHandler.parse_request = parse_and_buffer
    api.RestApiHandler.handle = handle
    api.RestApiServer.shutdown = ending_connections(api.RestApiServer.shutdown)
    api.RestApiServer.server_close = ending_connections(api.RestApiServer.server_close)
