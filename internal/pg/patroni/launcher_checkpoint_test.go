//go:build integration || full

package patroni

import "testing"

// checkpointWaitScript has a WAL switch record at position 10 and the shutdown checkpoint at 32.
const checkpointWaitScript = `
import types
ha = types.SimpleNamespace(state_handler=types.SimpleNamespace(controldata=lambda: {'Latest checkpoint location': '0/20'}))
for name, positions, seconds in (('near', [40], 600), ('distant', [20, 20, 40], 600), ('stalled', [20, 20], 0), ('lagging', [5, 5], 600)):
    check = launcher.with_checkpoint_wait(lambda self, cluster_lsn: positions.pop(0) >= cluster_lsn, seconds)
    print(name, check(ha, cluster_lsn=10), positions)
launcher.shorten_poll_intervals()
launcher.await_shutdown_checkpoint()
`

func TestLauncherWaitsForShutdownCheckpoint(t *testing.T) {
	runLauncherScript(t, checkpointWaitScript, "\nnear True []\ndistant True []\nstalled True []\nlagging False []\n")
}
