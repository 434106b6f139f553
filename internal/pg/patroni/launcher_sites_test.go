//go:build integration || full

package patroni

import "testing"

// virtualClock lets the launcher's patches wait without delay.
const virtualClock = `
from unittest.mock import Mock
import patroni.postgresql.rewind, patroni.ha
import pgha_rewind

waits = []
pgha_rewind.time = Mock(monotonic=lambda: sum(waits), sleep=waits.append)
`

func TestLauncherDeliversShutdownCheckpoint(t *testing.T) {
	runLauncherScript(t, virtualClock+`
ha = patroni.ha.Ha = Mock(release_leader_key_voluntarily=lambda node, lsn: round(sum(waits)))
pgha_rewind.deliver_shutdown_checkpoint()
for name, nosync, peer, seconds in [('remote', True, '10.0.0.1', 2), ('stalled', True, '10.0.0.1', 60),
                                    ('local', False, '10.0.0.1', 2), ('other replica', True, '10.0.0.11', 2)]:
    waits.clear()
    node, sender = Mock(), Mock(cmdline=lambda: ['postgres: main: walsender replicator %s(4711) streaming' % peer])
    node.patroni.nosync = nosync
    node.cluster.get_member().conn_kwargs = lambda: {'host': '10.0.0.1'}
    node.state_handler.is_running().children = lambda: [sender] * (sum(waits) < seconds)
    print(name + ':', ha.release_leader_key_voluntarily(node, 1))
`, "\nremote: 2\n", "\nstalled: 5\n", "\nlocal: 0\n", "\nother replica: 0\n")
}

func TestLauncherRechecksReplicaOnOldTimeline(t *testing.T) {
	runLauncherScript(t, virtualClock+`
patched = patroni.postgresql.rewind.Rewind = Mock()
pgha_rewind.recheck_while_behind()
for name, timeline in [('behind', 2), ('following', 3)]:
    server = Mock(state='running', role='replica', received_timeline=lambda: timeline)
    rewind = Mock(['trigger_check_diverged_lsn'], _postgresql=server)
    for _ in range(40):
        patched.rewind_or_reinitialize_needed_and_possible(rewind, Mock(data={'timeline': 3}))
        waits.append(1)
    print(name + ':', rewind.trigger_check_diverged_lsn.call_count)
`, "\nbehind: 2\n", "\nfollowing: 0\n")
}

func TestLauncherRechecksAfterFailedStart(t *testing.T) {
	runLauncherScript(t, virtualClock+`
ha = patroni.ha.Ha = Mock(post_recover=lambda node: node.failure)
pgha_rewind.recheck_after_failed_start()
for name, failure, executed, failed in [('stopped', 'failed to start', True, False), ('running', None, True, False),
                                        ('not rewound', 'failed to start', False, False), ('bad rewind', 'failed to start', True, True)]:
    node = Mock(failure=failure, _rewind=Mock(executed=executed, failed=failed))
    assert ha.post_recover(node) == failure
    print(name + ':', node._rewind.reset_state.call_count)
`, "\nstopped: 1\n", "\nrunning: 0\n", "\nnot rewound: 0\n", "\nbad rewind: 0\n")
}
