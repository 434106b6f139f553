"""Relays one PostgreSQL session from a private Unix socket to a server, and lets the caller edit the client's messages."""
import contextlib
import logging
import select
import socket
import ssl
import struct
import tempfile
import threading
from typing import Any, Callable, Iterator, Optional

from pgha_transfer import PROBE_SECONDS, PROBES, SILENCE_SECONDS
from pgha_walsender import Translator, message

logger = logging.getLogger(__name__)

SSL_REQUEST = struct.pack('!II', 8, 80877103)
TCP_USER_TIMEOUT = getattr(socket, 'TCP_USER_TIMEOUT')  # unknown to the mypy of Debian 12
# Takes the type and the body of a message, and returns the body to send.
Editor = Callable[[bytes, bytes], bytes]


def connect(source: dict[str, Any]) -> ssl.SSLSocket:
    """Opens a TLS connection with the certificate checks of libpq and the timeouts of pgha_transfer.KEEPALIVES."""
    if source.get('sslcrl') or source.get('sslcrldir'):
        raise ValueError('the relay does not check revocation lists')
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version, context.check_hostname = ssl.TLSVersion.TLSv1_2, source['sslmode'] != 'verify-ca'
    context.load_verify_locations(source['sslrootcert'])
    context.load_cert_chain(source['sslcert'], source['sslkey'])
    with socket.create_connection((source['host'], int(source['port'])), 30) as plain:
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in ((socket.TCP_NODELAY, 1), (socket.TCP_KEEPIDLE, PROBE_SECONDS), (socket.TCP_KEEPINTVL, PROBE_SECONDS),
                              (socket.TCP_KEEPCNT, PROBES), (TCP_USER_TIMEOUT, SILENCE_SECONDS * 1000)):
            plain.setsockopt(socket.IPPROTO_TCP, option, value)
        plain.sendall(SSL_REQUEST)
        if plain.recv(1) != b'S':
            raise ConnectionError('the server refuses TLS')
        secure = context.wrap_socket(plain, server_hostname=source['host'])
    secure.settimeout(None)
    return secure


def receive(client: socket.socket, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        part = client.recv(size - len(data))
        if not part:
            raise EOFError
        data += part
    return bytes(data)


def receive_body(peer: socket.socket) -> bytes:
    return receive(peer, int.from_bytes(receive(peer, 4), 'big') - 4)


def forward(listener: socket.socket, server: ssl.SSLSocket, edit: Editor, translator: Optional[Translator]) -> None:
    """Uses one thread for both directions, so the client must read each result before it sends the next query."""
    def forward_message(kind: bytes) -> None:
        body = edit(kind, receive_body(client))
        server.sendall(translator.to_server(kind, body) if translator else message(kind, body))

    try:
        with contextlib.suppress(EOFError), listener, listener.accept()[0] as client:
            forward_message(b'')  # the startup message has no type
            while True:
                if not server.pending() and client in select.select([client, server], [], [])[0]:
                    forward_message(receive(client, 1))
                elif translator:
                    kind = receive(server, 1)
                    client.sendall(translator.to_client(kind, receive_body(server)))
                elif data := server.recv(1 << 16):
                    client.sendall(data)
                else:
                    return
    except Exception as e:
        logger.warning('pgha: the relay to the primary failed: %r', e)


@contextlib.contextmanager
def relay(source: dict[str, Any], edit: Editor) -> Iterator[dict[str, Any]]:
    """Yields the connection parameters that replace source. Only this user can enter the socket's directory."""
    with tempfile.TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX) as listener, connect(source) as server:
        listener.bind('%s/.s.PGSQL.%s' % (directory, source['port']))
        listener.listen()
        translator = Translator() if source.get('replication') else None
        thread = threading.Thread(target=forward, args=(listener, server, edit, translator), daemon=True)
        thread.start()
        try:
            yield dict({key: source[key] for key in ('port', 'user', 'dbname', 'target_session_attrs') if key in source}, host=directory)
        finally:
            thread.join(1)  # the client's last message may still be unsent
            for end in (listener, server):
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(end, socket.SHUT_RDWR)  # SSLSocket.shutdown would let the thread continue without TLS
            thread.join()
