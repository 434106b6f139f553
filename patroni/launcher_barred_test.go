//go:build integration || full

package patroni

import "testing"

// barred asks a Patroni with the leader key whether it promotes its replica, and one
// without whether it stands for election: before a comparison of etcd's data, after one
// that has found nothing, and after one that has.
const barred = `
from patroni import postgresql, ha  # Patroni 4 has an import cycle if ha comes first
ha.Ha.enforce_primary_role = lambda self, *args: 'promoted'
ha.Ha.is_healthiest_node = lambda self: True
launcher.leave_the_lead_to_others()
class Server:
    def __init__(self, primary):
        self.role, self.is_leader = 'master' if primary else 'replica', lambda: primary
        self.is_primary = self.is_leader
class Node(ha.Ha):
    def __init__(self, primary=False):
        self.state_handler = Server(primary)
    def release_leader_key_voluntarily(self):
        print('gives up the key')
path = launcher.os.environ['PGHA_COMPARED'] = sys.argv[1] + '/etcd-compared'
def ask(when):
    print(when, Node().is_healthiest_node(), Node().enforce_primary_role('', ''))
ask('before')
for found in ('', 'it differs'):
    with open(path, 'w') as f:
        f.write(found)
    ask('found ' + found)
print('a primary', Node(True).is_healthiest_node(), Node(True).enforce_primary_role('', ''))
`

func TestLauncherLeavesTheLeadToOthers(t *testing.T) {
	launch(t, barred, "\nbefore True waiting until", "\nfound  True promoted\n", "\ngives up the key\nfound it differs False not promoted: it differs\n", "\na primary True promoted\n")
}
