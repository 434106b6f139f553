import contextlib

import django
from django.conf import settings
from django.core import signals
from django.db import connection, models, transaction

from application import PROCESS, run
from configuration import DATABASES
from dbapi import handle_on

settings.configure(DATABASES=DATABASES, USE_TZ=True)
django.setup()


class Sample(models.Model):
    process = models.IntegerField()
    span = models.DurationField()
    day = models.DateField()
    moment = models.DateTimeField()

    class Meta:
        app_label = "client"
        db_table = "client_samples"


class Write(models.Model):
    process = models.IntegerField()
    number = models.IntegerField()

    class Meta:
        app_label = "client"
        db_table = "client_writes"


@contextlib.contextmanager
def request():
    """Sends the signals on which Django closes old and broken connections."""
    signals.request_started.send(sender=None)
    try:
        yield
    finally:
        signals.request_finished.send(sender=None)


@request()
def copy_sample():
    # An iterator uses a server-side cursor unless the settings forbid it.
    for sample in Sample.objects.filter(id=1).iterator():
        Sample.objects.create(process=PROCESS, span=sample.span, day=sample.day, moment=sample.moment)


@request()
def write(number):
    Write.objects.create(process=PROCESS, number=number)


@request()
def write_in_transaction(number):
    with transaction.atomic():
        Sample.objects.get(id=1)
        Write.objects.create(process=PROCESS, number=number)


def handle(name, kind, sql):
    with contextlib.closing(connection), transaction.atomic():
        handle_on(connection.connection, name, kind, sql)


run(copy_sample, write, write_in_transaction, handle)
