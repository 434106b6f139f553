"""Starts Patroni's REST API without DNS. Python's HTTPServer looks up the name of its own address, which Patroni never uses."""
import socketserver
from importlib import import_module


def install() -> None:
    import_module('patroni.api').RestApiServer.server_bind = socketserver.TCPServer.server_bind
