from configuration import connect
from dbapi import Application

Application(connect).run()
