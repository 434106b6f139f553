//go:build integration || full

package patroni

import "testing"

// crashRecoveryScript runs Patroni's crash handling on a stopped data directory in state "in production", with and without a backup_label.
const crashRecoveryScript = `
import os, tempfile, types
from patroni import postgresql, ha  # Patroni 4 has an import cycle if ha comes first
launcher.skip_base_backup_recovery()
class Executor:
    def try_run_async(self, action, func):
        print('alone:', action)
for label in (True, False):
    with tempfile.TemporaryDirectory() as data:
        if label:
            open(os.path.join(data, 'backup_label'), 'w').close()
        node = types.SimpleNamespace(
            state_handler=types.SimpleNamespace(data_dir=data), _crash_recovery_executed=False, _async_executor=Executor(),
            _crash_recovery_started=0,  # for Patroni 4
            cluster=types.SimpleNamespace(is_unlocked=lambda: True),
            _rewind=types.SimpleNamespace(can_rewind=True, ensure_clean_shutdown=None))
        print('a copy' if label else 'a crashed one', 'is started', 'by itself' if ha.Ha._handle_crash_recovery(node) else 'to follow')
`

// A base backup that has never started must not write on its own. Only a crashed server is recovered standalone.
func TestLauncherStartsBaseBackupAsStandby(t *testing.T) {
	runLauncherScript(t, crashRecoveryScript, "\na copy is started to follow\n", "\na crashed one is started by itself\n")
}
