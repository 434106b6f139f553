//go:build integration || full

package patroni

import "testing"

// keepAliveScript runs Patroni's REST server with an endpoint that answers with the client's port.
const keepAliveScript = `
import http.client
launcher.apply_patch(launcher.Patch('pgha_keepalive.install'))
import pgha_keepalive
from patroni import api
pgha_keepalive.IDLE_SECONDS = pgha_keepalive.LIFETIME_SECONDS = 3600
pgha_keepalive.MAX_CONNECTIONS = 1
api.RestApiHandler.do_GET_port = lambda self: self._write_json_response(200, self.client_address[1])
server = api.RestApiServer(None, {'listen': '127.0.0.1:0'})
server.start()
def ask_twice(name, headers):
    client, ports = http.client.HTTPConnection(*server.server_address, timeout=120), set()
    for _ in range(2):
        client.request('GET', '/port', headers=headers)
        ports.add(int(client.getresponse().read()))
    print(name, 'kept' if client.sock and len(ports) == 1 else 'closed')
    return client
keep = {'` + keepAliveHeader + `': '1'}
ask_twice('other client', {})
pgha_keepalive.LIFETIME_SECONDS = 0
ask_twice('expired', keep)
pgha_keepalive.LIFETIME_SECONDS = 3600
first = ask_twice('first', keep)
ask_twice('above the limit', keep)
server.shutdown()
print('after the shutdown', first.sock.recv(1))
`

func TestLauncherKeepsConnections(t *testing.T) {
	runLauncherScript(t, keepAliveScript,
		"other client closed", "expired closed", "first kept", "above the limit closed", "after the shutdown b''")
}
