//go:build integration || full

package patroni

import (
	"encoding/json"
	"net/netip"
	"testing"

	"pgha/tests/kit/must"
)

func TestLauncherLooksUpNoName(t *testing.T) {
	runLauncherScript(t, changedPatroni+`
start()
lookups = []
sys.addaudithook(lambda event, args: event.startswith(('socket.gethostby', 'socket.getnameinfo')) and lookups.append(args))
api.RestApiServer(None, {'listen': '127.0.0.1:0'})
print('lookups:', lookups)
`, "\nstarted\nlookups: []\n")
}

// requestedURLsScript prints where Patroni would send requests for a member key, an entry of the failsafe key, and an unknown member.
const requestedURLsScript = `
import json, os
launcher.apply_patch(launcher.Patch('pgha_restrict.install'))
from patroni import config, dcs, request
client = request.PatroniRequest({})
client.request = lambda method, url, body: url or 'nowhere'
stored = {'api_url': 'stored'}
def show(title, rules):
    os.environ['PATRONI_CONFIGURATION'] = json.dumps({'name': 'n1', 'postgresql': {}, 'pgha': rules})
    config.Config('', None)
    known, unknown = (dcs.Member.from_node(1, name, 1, json.dumps(stored)) for name in ('n2', 'n9'))
    print(title, client(known), client(dcs.RemoteMember('n2', stored)), client(unknown))
rules = json.loads(os.environ['RULES'])
show('enforced:', rules)
show('not yet:', dict(rules, enforced=False))
del rules['apis']
show('file of 0.5.0:', rules)
`

func TestLauncherCallsOnlyStatedAddresses(t *testing.T) {
	c := Config{
		Restricted: true, Members: []Member{{Name: "n2", Addr: netip.MustParseAddr("127.0.0.9"), Patroni: 8008}},
		StatedAddresses: map[string]netip.Addr{"n2": netip.IPv6Loopback()},
	}
	rules, err := json.Marshal(c.restrictions())
	must.Succeed(t, err)
	t.Setenv("RULES", string(rules))
	runLauncherScript(t, requestedURLsScript, "\nenforced: https://[::1]:8008/patroni https://[::1]:8008/patroni nowhere\n",
		"\nnot yet: stored stored stored\n", "\nfile of 0.5.0: stored stored stored\n")
}
