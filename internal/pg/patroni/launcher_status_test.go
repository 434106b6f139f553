//go:build integration || full

package patroni

import "testing"

// statusWriteScript makes Patroni write its status, each time after reading the previous value.
const statusWriteScript = `
from patroni import dcs
launcher.skip_redundant_writes()
class Store:
    cluster = None
    _OPTIME = 'optime'
    def _write_status(self, text):
        print('writes', text)
        return True
    def __getattr__(self, name):
        return lambda *args: []
for read, value in (({'optime': 1, 'slots': None}, {'optime': 1}), ({'optime': 1, 'slots': None}, {'optime': 2}),
                    ({'optime': 2, 'slots': None}, {'optime': 2, 'slots': {'a': 1}})):
    store = Store()
    store._last_status = read
    dcs.AbstractDCS.write_status(store, value)
    print('done')
`

func TestLauncherSkipsUnchangedStatus(t *testing.T) {
	runLauncherScript(t, statusWriteScript, "\ndone\nwrites {\"optime\":2}\ndone\nwrites {\"optime\":2,\"slots\":{\"a\":1}}\ndone\n")
}
