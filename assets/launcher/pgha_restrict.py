"""Keeps commands, paths, libraries, access rules and foreign servers in etcd from having any effect.

Root on a witness can write every key. The rules come from the section "pgha" of the node's own file.
"""
import re
from importlib import import_module
from typing import Any

# The plugin of a logical slot is a library. Patroni still copies slots with other plugins, but never creates one.
KNOWN_PLUGINS = ('pgoutput', 'test_decoding', 'wal2json', 'decoderbufs')
SLOT_SECTIONS = ('slots', 'permanent_slots', 'permanent_replication_slots')

Section = dict[str, Any]


def as_section(value: Any) -> Section:
    return value if isinstance(value, dict) else {}


def matches(pattern: str, value: Any) -> bool:
    return re.fullmatch(pattern, str(value), re.ASCII) is not None


def allowed_configuration(dynamic: Section, rules: Section) -> Section:
    """Returns the part of the dynamic configuration that may be merged with the node's file."""
    stored = as_section(dynamic.get('postgresql'))
    allowed = {name: value for name, value in stored.items() if matches(rules['options'], name) and matches(rules['values'], value)}
    allowed['parameters'] = {name: value for name, value in as_section(stored.get('parameters')).items()
                             if matches(rules['parameters'], name) and matches(rules['values'], value)}
    return dict(dynamic, postgresql=allowed, standby_cluster={})


def restrict_config_key(config: Section) -> None:
    """Restricts the entries that Patroni reads from the key without merging them."""
    config.pop('standby_cluster', None)
    for section in SLOT_SECTIONS:
        for slot in as_section(config.get(section)).values():
            if 'plugin' in as_section(slot) and slot['plugin'] not in KNOWN_PLUGINS:
                slot['by'] = 'client'


def restrict_member_key(name: str, member: Section, rules: Section) -> None:
    """Replaces the address of a member's PostgreSQL: a copy from a foreign server would bring that server's configuration."""
    member.pop('conn_kwargs', None)
    if member.pop('conn_url', None) and name in rules['servers']:
        member['conn_url'] = rules['servers'][name]


def install() -> None:
    dcs = import_module('patroni.dcs')
    configuration = import_module('patroni.config').Config
    merge, parse_config, parse_member = configuration._build_effective_configuration, dcs.ClusterConfig.from_node, dcs.Member.from_node
    stored_api_url = dcs.Member.api_url.fget
    rules: Section = {}

    def merge_allowed(self: Any, dynamic: Section, local: Section) -> Any:
        nonlocal rules
        rules = as_section(local.get('pgha'))
        return merge(self, allowed_configuration(dynamic, rules) if rules.get('enforced') else dynamic, local)

    def parse_and_restrict_config(*args: Any, **kwargs: Any) -> Any:
        config = parse_config(*args, **kwargs)
        if rules.get('enforced'):
            restrict_config_key(config.data)
        return config

    def parse_and_restrict_member(*args: Any, **kwargs: Any) -> Any:
        member = parse_member(*args, **kwargs)
        if rules.get('enforced'):
            restrict_member_key(member.name, member.data, rules)
        return member

    def trusted_api_url(member: Any) -> Any:
        """Patroni sends its password to this address. The stored one comes from a member key or from the failsafe key."""
        url = stored_api_url(member)
        if url and rules.get('enforced') and 'apis' in rules:  # the file of pgha 0.5.0 has no such list
            return rules['apis'].get(member.name)
        return url

    dcs.Member.api_url = property(trusted_api_url)
    configuration._build_effective_configuration = merge_allowed
    dcs.ClusterConfig.from_node = staticmethod(parse_and_restrict_config)
    dcs.Member.from_node = staticmethod(parse_and_restrict_member)
