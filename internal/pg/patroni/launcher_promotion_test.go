//go:build integration || full

package patroni

import "testing"

// etcdMismatchScript prints whether Patroni runs for leader and whether it promotes once it has the leader key: before the etcd
// hash check, after a clean check, and after a mismatch.
const etcdMismatchScript = `
from patroni import postgresql, ha  # Patroni 4 has an import cycle if ha comes first
ha.Ha.enforce_primary_role = lambda self, *args: 'promoted'
ha.Ha.is_healthiest_node = lambda self: True
launcher.guard_leader_key()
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

func TestLauncherBlocksPromotionOnEtcdMismatch(t *testing.T) {
	runLauncherScript(t, etcdMismatchScript, "\nbefore True waiting until", "\nfound  True promoted\n",
		"\ngives up the key\nfound it differs False not promoted: it differs\n", "\na primary True promoted\n")
}

// walCheckScript makes a fake daemon give each possible response, and then none.
const walCheckScript = `
import socket, threading
from patroni import postgresql, ha
ha.Ha.enforce_primary_role = lambda self, *args: 'promoted'
ha.Ha.is_healthiest_node = lambda self: True
launcher.require_acknowledged_commits()
launcher.os.chdir(sys.argv[1])
class Server:
    role, config = 'replica', {'pre_promote': 'python3 -IS hook.py hook.sock 42 promote'}
    is_leader = is_primary = lambda self: False
class Node(ha.Ha):
    def __init__(self):
        self.state_handler = Server()
    def release_leader_key_voluntarily(self):
        print('releases the key')
daemon = socket.socket(socket.AF_UNIX)
daemon.bind('hook.sock')
daemon.listen()
def serve():
    while True:
        with daemon.accept()[0] as conn:
            conn.recv(100)
            conn.sendall(b'HTTP/1.0 %d X\r\n\r\nreason\n' % status)
threading.Thread(target=serve, daemon=True).start()
for status in (200, 409, 503, 0):
    if not status:
        launcher.os.unlink('hook.sock')
    print(status, Node().is_healthiest_node(), Node().enforce_primary_role('', ''))
`

func TestLauncherRequiresAcknowledgedCommits(t *testing.T) {
	runLauncherScript(t, walCheckScript, "200 True promoted\nreleases the key\n409 False not promoted: reason\n"+
		"503 True not promoted: reason\n0 True not promoted: pgha does not answer")
}
