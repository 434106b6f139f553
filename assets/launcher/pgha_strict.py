"""Records in the sync key which nodes have the acknowledged commits, while strict mode has no synchronous standby.

Commits then wait, unless Patroni picks a standby. So the record names the last standbys and every member that Patroni may
pick, and it is written before Patroni picks one. It holds only for the revision of the dynamic configuration that it names,
because the next revision may turn strict mode off. docs/design/fencing.md has the proof, and patroni.SyncState the reader.
"""
import json
import logging
from importlib import import_module
from typing import Any, Optional

logger = logging.getLogger(__name__)

FIELD = 'pgha_strict'
# The name that pgha writes to the sync key when the synchronous standby is uncertain.
UNKNOWN_STANDBY = '.'

Proof = dict[str, Any]


def is_configured(cluster: Any) -> bool:
    return bool((cluster.config.data.get('postgresql') or {}).get(FIELD))


def next_proof(ha: Any, stored: Optional[Proof]) -> Optional[Proof]:
    """Returns the proof that holds throughout this cycle, or None. stored is the valid proof in the sync key."""
    cluster, name = ha.cluster, ha.state_handler.name
    if not is_configured(cluster) or cluster.sync.leader != name or getattr(cluster.sync, 'quorum', 0):
        return None
    holders = {standby.strip() for standby in (cluster.sync.sync_standby or '').split(',')} - {''}
    if stored:
        holders.discard(UNKNOWN_STANDBY)  # pgha has kept the proof, so the unknown standby is one of its nodes
        holders.update(stored['nodes'])
    if not holders or UNKNOWN_STANDBY in holders:
        return None
    holders.update(member.name for member in cluster.members if member.name != name and not member.tags.get('nosync'))
    return {'config': int(cluster.config[0]), 'nodes': sorted(holders)}


def install() -> None:
    ha = import_module('patroni.ha').Ha
    state = import_module('patroni.dcs').SyncState
    etcd = import_module('patroni.dcs.etcd3').Etcd3
    process, parse, write = ha.process_sync_replication, state.from_node, etcd.set_sync_state_value
    proofs: dict[str, Proof] = {}  # by the revision of the sync key

    def parse_with_proof(revision: Any, value: Any) -> Any:
        if isinstance(value, str) and FIELD in value:
            try:
                proofs[str(revision)] = json.loads(value)[FIELD]
            except (ValueError, LookupError, TypeError):
                pass  # pgha finds no proof in this value either
        return parse(revision, value)

    def write_with_proof(self: Any, value: str, *args: Any, **kwargs: Any) -> Any:
        proof, fields = getattr(self, 'pgha_proof', None), json.loads(value)
        if proof and fields.get('sync_standby') in (None, '', UNKNOWN_STANDBY):
            value = json.dumps({**fields, FIELD: proof}, separators=(',', ':'))
        return write(self, value, *args, **kwargs)

    def process_with_proof(self: Any) -> Any:
        sync, config = self.cluster.sync, self.cluster.config
        if not sync or not sync.leader or not config:
            return process(self)
        if is_configured(self.cluster):  # Patroni loads a new configuration only after the cycle, which may release the standby
            self.state_handler.config._config[FIELD] = True
        stored = proofs.get(str(sync[0]))
        if stored and stored['config'] != int(config[0]):
            stored = None
        self.dcs.pgha_proof = next_proof(self, stored)
        try:
            if stored and stored != self.dcs.pgha_proof:
                logger.info('pgha: the nodes that may confirm commits have changed')
                self.dcs.set_sync_state_value(json.dumps({'leader': sync.leader, 'sync_standby': sync.sync_standby}), sync[0])
                return self.wakeup()
            return process(self)
        finally:
            self.dcs.pgha_proof = None

    state.from_node, etcd.set_sync_state_value = staticmethod(parse_with_proof), write_with_proof
    ha.process_sync_replication = process_with_proof
