"""An application with one connection of psycopg2 or psycopg 3, which it replaces after an error."""
import contextlib

from application import PROCESS, run

INSERT = "INSERT INTO client_writes (process, number) VALUES (%s, %s)"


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
        run(self.copy_sample, self.write, self.write_in_transaction)
