"""Lets a rewind log in as a WAL sender while clients hold every ordinary connection slot of the primary.

WAL senders have their own slots, and run SQL if they name a database. They accept only simple queries, so the relay translates
pg_rewind's prepared statements. reserved_connections is no alternative: it needs PostgreSQL 16 and a restart.
"""
import contextlib
import io
import re
import struct
from importlib import import_module
from typing import Any, Optional

from pgha_transfer import report

REWIND_USER = 'rewinder'
COPY_HEADER = b'PGCOPY\n\xff\r\n\0' + bytes(8)
COPY_TRAILER = b'\xff\xff'
BINARY_RESULTS = struct.pack('!hh', 1, 1)
# Patroni's value of the connection parameter "replication" when it reads the primary's history file to decide about a rewind.
PHYSICAL_REPLICATION = 1
# After a restore to a named point, all later history files contain that name, in any encoding. The server sends the bytes as they
# are, and psycopg2 fails to decode them as ASCII, its default for such a connection. LATIN1 accepts every byte.
HISTORY_ENCODING = 'LATIN1'


def is_refused_login(error: object) -> bool:
    """Whether the server itself refused a login. libpq gives no SQLSTATE here, but two spaces follow the severity in any language."""
    return bool(re.search(r'connection to server .* failed: \S+:  ', str(error)))


def message(kind: bytes, body: bytes = b'') -> bytes:
    return kind + struct.pack('!I', len(body) + 4) + body


def read_literals(bind: bytes) -> list[bytes]:
    """Takes a Bind message without its two names, and returns its parameters as SQL literals."""
    stream, literals = io.BytesIO(bind), []

    def number(size: int) -> int:
        return int.from_bytes(stream.read(size), 'big')

    binary = any(stream.read(2 * number(2)))
    for _ in range(number(2)):
        literals.append(b"E'%s'" % stream.read(number(4)).replace(b'\\', b'\\\\').replace(b"'", b"''"))
    if binary or stream.read() != BINARY_RESULTS:  # the length of a NULL consumes the whole message
        raise ValueError('only text parameters and binary results can be translated')
    return literals


class Translator:
    """Turns each exchange of the extended protocol into one simple query, and the answer back."""

    def __init__(self) -> None:
        self.statements: dict[bytes, bytes] = {}
        self.query = b''
        self.acknowledgements = b''
        self.translating = False
        self.expected_header = b''

    def to_server(self, kind: bytes, body: bytes) -> bytes:
        if kind == b'':  # startup
            return message(kind, body[:-1] + b'replication\0database\0\0')
        if kind == b'P':  # Parse
            name, sql, _ = body.split(b'\0', 2)
            self.statements[name] = sql
            self.acknowledgements += message(b'1')
        elif kind == b'B':  # Bind
            _, name, rest = body.split(b'\0', 2)
            literals = read_literals(rest)
            sql = re.sub(rb'\$(\d+)', lambda found: literals[int(found[1]) - 1], self.statements[name])
            # The cursor only describes the columns: it would spool the rows to disk, whereas COPY streams them.
            self.query = b'DECLARE c BINARY NO SCROLL CURSOR FOR %s; FETCH 0 FROM c; COPY (%s) TO STDOUT (FORMAT binary)' % (sql, sql)
            self.acknowledgements += message(b'2')
        elif kind == b'S':  # Sync
            self.translating = True
            query, self.query = self.query, b''
            return message(b'Q', query + b'\0')
        elif kind not in (b'D', b'E'):  # Describe and Execute always follow Bind
            return message(kind, body)
        return b''

    def to_client(self, kind: bytes, body: bytes) -> bytes:
        if not self.translating:
            return message(kind, body)
        self.translating = kind != b'Z'  # ReadyForQuery
        answer, self.acknowledgements = self.acknowledgements, b''
        if kind == b'H':  # CopyOutResponse
            self.expected_header = COPY_HEADER
        elif kind == b'd':  # CopyData has one row, in the layout of DataRow
            if not body.startswith(self.expected_header):
                raise ValueError('COPY sent an unknown header')
            row = body[len(self.expected_header):]
            self.expected_header = b''
            answer += b'' if row == COPY_TRAILER else message(b'D', row)
        elif kind == b'c':  # CopyDone
            answer += message(b'C', b'SELECT\0')
        elif kind not in (b'C', b'I'):  # CommandComplete, EmptyQueryResponse
            answer += message(kind, body)
        return answer


def install() -> None:
    """Covers Patroni's own queries before and after a rewind."""
    psycopg: Any = import_module('patroni.psycopg')
    connect = psycopg.connect

    def connect_as_wal_sender(parameters: dict[str, Any]) -> Optional[Any]:
        options = (parameters.get('options') or '') + ' -c search_path=pg_catalog'  # Patroni omits it for replication
        with contextlib.suppress(psycopg.Error):
            return connect(**dict(parameters, replication='database', options=options))
        return None

    def connect_by_any_slot(*args: Any, **kwargs: Any) -> Any:
        if kwargs.get('replication') == PHYSICAL_REPLICATION:
            kwargs['client_encoding'] = HISTORY_ENCODING
        try:
            return connect(*args, **kwargs)
        except psycopg.Error as e:
            if kwargs.get('user') != REWIND_USER or not is_refused_login(e):
                raise
            if connection := connect_as_wal_sender(kwargs):
                return connection
            if re.search('connection slots|too many clients', str(e)):
                report('no-slot', 'the primary has no connection slot for a rewind')
            raise

    psycopg.connect = connect_by_any_slot
