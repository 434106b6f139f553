"""The main loop of the Python applications. Package clients describes what they print."""
import itertools
import os
import sys
import time

PROCESS = int(os.environ["PROCESS"])


def run(copy_sample, write, write_in_transaction):
    print("ready", flush=True)
    sys.stdin.readline()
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
