"""Applies a change of the settings that arrives while PostgreSQL is down or starting.

Patroni compares a new configuration only with a running server, so it neither applies a change during a start nor reports the pending
restart. A change also arrives in two parts, in the node's file and in the config key, and a start between them would get only one.
"""
from importlib import import_module
from typing import Any

from pgha_restrict import as_section


def has_both_parts(config: Any) -> bool:
    """Whether the config key records the shared parameters that the node's file expects. patroni.SharedPatch writes the records."""
    records = as_section(as_section(config.dynamic_configuration.get('pgha')).get('parameters'))
    recorded = {name: record.get('set') for name, record in records.items() if isinstance(record, dict)}
    expected = as_section(config.get('pgha')).get('shared')
    return expected is None or bool(expected == recorded)  # the file of pgha 0.5.0 expects nothing


def install() -> None:
    daemon = import_module('patroni.__main__').Patroni
    server = import_module('patroni.postgresql').Postgresql
    reload_daemon, run_cycle, reload_server = daemon.reload_config, daemon._run_cycle, server.reload_config
    is_complete, is_deferred = True, False

    def check_and_reload(self: Any, *args: Any, **kwargs: Any) -> None:
        nonlocal is_complete
        is_complete = has_both_parts(self.config)
        reload_daemon(self, *args, **kwargs)

    def reload_or_defer(self: Any, config: Any, sighup: bool = False) -> None:
        nonlocal is_deferred
        state = self.state
        old_parameters = self.config.get('parameters')
        is_changed = sighup or dict(config['parameters']) != dict(old_parameters)  # Patroni 3.0's own type cannot compare them
        keeps_parameters = state != 'running' and not is_complete
        if keeps_parameters:
            config = dict(config, parameters=old_parameters)
        if keeps_parameters or state == 'starting':
            is_deferred = is_deferred or is_changed
            reload_server(self, config, False)  # with sighup, a start could get the new file and the old command line
            return
        if is_deferred and state == 'running':  # Patroni no longer sees a difference
            self.config.write_postgresql_conf()
            self.config.replace_pg_hba()
            self.config.replace_pg_ident()
        reload_server(self, config, sighup or is_deferred)
        is_deferred = is_changed and self.state != state  # another thread may have begun a start

    def catch_up_and_run_cycle(self: Any) -> None:
        if is_deferred and self.postgresql.state == 'running':
            self.reload_config()
        run_cycle(self)

    daemon.reload_config, daemon._run_cycle, server.reload_config = check_and_reload, catch_up_and_run_cycle, reload_or_defer
