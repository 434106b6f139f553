"""The main loop of the Python applications. Package clients describes what they print."""
import io
import itertools
import os
import sys
import threading
import time

PROCESS = int(os.environ["PROCESS"])
CURSOR_ROWS = 1000


def run(copy_sample, write, write_in_transaction, handle):
    print("ready", flush=True)
    if sys.stdin.readline() == "serve\n":
        for line in sys.stdin:
            threading.Thread(target=answer, args=(handle, *line.strip().split(" ", 2))).start()
        return
    while not attempt(copy_sample):
        time.sleep(0.25)
    for number in itertools.count(1):
        if attempt(write if number % 2 else write_in_transaction, number):
            print("ack", number, flush=True)
        time.sleep(0.25)


def attempt(request, *args):
    try:
        request(*args)
    except Exception as error:
        print("error", repr(error), flush=True)
        return False
    return True


def answer(handle, name, kind, sql):
    try:
        handle(name, kind, sql)
    except Exception as error:
        report("failed", name, repr(error))
    else:
        report("done", name)


def report(*words):
    """Prints a line with one write, so that the lines of threads do not mix."""
    os.write(sys.stdout.fileno(), (" ".join(words) + "\n").encode())


def pause(name):
    report("started", name)
    while not os.path.exists("resume"):
        time.sleep(0.25)


def load():
    return io.BytesIO((b"x" * 65535 + b"\n") * 512)
