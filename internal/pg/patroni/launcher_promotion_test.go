//go:build integration || full

package patroni

import "testing"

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
