//go:build integration || full

package patroni

import "testing"

// dropSlotsScript makes Patroni reconcile the slots of a primary and of a replica.
const dropSlotsScript = `
import inspect
from patroni.postgresql import slots as module
args = [False] if 'paused' in inspect.signature(module.SlotsHandler._drop_incorrect_slots).parameters else []
launcher.keep_clients_slots()
class Nothing:
    ignore_slots_matchers = []
    def __getattr__(self, name):
        return Nothing()
    def __call__(self, *args, **kwargs):
        return False
class Server(Nothing):
    major_version = 150000
    def __init__(self, leads):
        self.is_leader = self.is_primary = lambda: leads
class Handler(module.SlotsHandler):
    def __init__(self, leads, have):
        self._postgresql, self._replication_slots, self.dropped = Server(leads), have, []
    def load_replication_slots(self):
        pass
    def drop_replication_slot(self, name):
        self.dropped.append(name)
        return False, True
def logical(plugin, **more):
    return dict(type='logical', database='app', plugin=plugin, datoid=5, wal_status='reserved', **more)
for leads in (True, False):
    have = {'n2': {'type': 'physical', 'wal_status': 'reserved'}, 'barman': {'type': 'physical', 'wal_status': 'reserved'},
            'new': logical('pgoutput'), 'cdc': logical('pgoutput'), 'other': logical('pgoutput')}
    slots = {'n2': {'type': 'physical'}, 'cdc': logical('pgoutput', by='client'), 'gone': logical('pgoutput', by='client'),
             'other': logical('wal2json', by='client'), 'declared': logical('pgoutput')}
    h = Handler(leads, have)
    h._drop_incorrect_slots(Nothing(), slots, *args)
    print('leads' if leads else 'follows', 'drops', *sorted(h.dropped), 'and wants', *sorted(slots))
`

// On the primary, Patroni neither drops slots that clients created nor recreates slots that they dropped. Its behaviour on a
// replica is unchanged.
func TestLauncherKeepsClientsSlots(t *testing.T) {
	runLauncherScript(t, dropSlotsScript, "\nleads drops and wants cdc declared n2\n",
		"\nfollows drops barman new other and wants cdc declared gone n2 other\n")
}
