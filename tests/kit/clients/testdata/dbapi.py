"""An application with one connection of psycopg2 or psycopg 3, which it replaces after an error."""
import contextlib
import functools

from application import CURSOR_ROWS, PROCESS, load, pause, report, run

INSERT = "INSERT INTO client_writes (process, number) VALUES (%s, %s)"


def handle_on(connection, name, kind, sql):
    """Runs a request in a transaction, which the caller commits."""
    if kind == "cursor":
        with connection.cursor("paused") as cursor:
            cursor.execute(sql)
            cursor.fetchone()
            pause(name)
            assert len(cursor.fetchall()) == CURSOR_ROWS - 1
        return
    cursor = connection.cursor()
    if kind == "idle":
        cursor.execute(sql)
        pause(name)
    else:
        report("started", name)
    if kind != "send":
        cursor.execute(sql)
    elif hasattr(cursor, "copy_expert"):  # psycopg2
        cursor.copy_expert(sql, load())
    else:
        with cursor.copy(sql) as copy:
            for line in load():
                copy.write(line)


def handle_with(connect, *request):
    with contextlib.closing(connect()) as connection:
        handle_on(connection, *request)
        connection.commit()


class Application:
    def __init__(self, connect):
        self.connect = connect
        self.connection = None

    @contextlib.contextmanager
    def cursor(self, autocommit):
        if self.connection is None:
            self.connection = self.connect()
        try:
            self.connection.autocommit = autocommit
            with self.connection.cursor() as cursor:
                yield cursor
            self.connection.commit()
        except Exception:
            self.connection.close()
            self.connection = None
            raise

    def copy_sample(self):
        with self.cursor(autocommit=True) as cursor:
            cursor.execute("SELECT span, day, moment FROM client_samples WHERE id = %s", (1,))
            sample = cursor.fetchone()
            cursor.execute("INSERT INTO client_samples (process, span, day, moment) VALUES (%s, %s, %s, %s)", (PROCESS, *sample))

    def write(self, number):
        with self.cursor(autocommit=True) as cursor:
            cursor.execute(INSERT, (PROCESS, number))

    def write_in_transaction(self, number):
        with self.cursor(autocommit=False) as cursor:
            cursor.execute("SELECT day FROM client_samples WHERE id = %s", (1,))
            cursor.execute(INSERT, (PROCESS, number))

    def run(self):
        run(self.copy_sample, self.write, self.write_in_transaction, functools.partial(handle_with, self.connect))
