import pathlib

import psycopg2

from dbapi import Application

URL = pathlib.Path("url").read_text().strip()

Application(lambda: psycopg2.connect(URL)).run()
