//go:build full

package faults

import (
	"strings"
	"syscall"

	"pgha/api"
)

// shutdownFaults keep the primary's shutdown from ever ending. Nothing heals them.
var shutdownFaults = []fault{
	{
		name: "shutdown-stalled", description: "the primary's shutdown for a switchover never ends",
		expect: expectFailover, maxGap: waitTimeout, script: stallShutdown,
	},
	{
		name: "shutdown-stalled-async", description: "the same with asynchronous replication, while the replica lacks commits",
		expect: expectNoFailover, maxGap: waitTimeout, script: stallAsyncShutdown,
	},
	{
		name: "shutdown-after-crash", description: "the primary crashes in Patroni's checkpoint before a switchover, as on a full disk",
		expect: expectFailover, maxGap: waitTimeout, script: crashBeforeShutdown,
	},
}

func stallShutdown(r *trial) {
	// This process holds no lock while it sleeps, so only the shutdown waits for it.
	r.signal(r.primary, hasTitle("logical replication launcher"), syscall.SIGSTOP)
	_, err := r.Pgha(timeoutContext(r.T, waitTimeout), r.replica, "switchover", "--yes")
	r.must(err)
	r.waitForWriteOn(r.replica)
}

func stallAsyncShutdown(r *trial) {
	r.configure(r.primary, "set", "async=on")
	r.waitUntilTrue(r.primary, "SELECT bool_and(sync_state = 'async') FROM pg_stat_replication")
	r.signal(r.primary, hasTitle("walsender"), syscall.SIGSTOP)
	r.waitForWriteOn(r.primary)
	out, err := r.Pgha(timeoutContext(r.T, waitTimeout), r.replica, "switchover", "--yes")
	if err == nil || !strings.Contains(out+err.Error(), "did not shut down cleanly") {
		r.Errorf("the switchover was not cancelled: %v: %s", err, out)
	}
	r.waitForWriteOn(r.primary)
	r.configure(r.primary, "unset", "async")
	_, err = r.WaitStatus(timeoutContext(r.T, waitTimeout), r.primary, "synchronous replication",
		func(s api.Status) bool { return s.Promise.Mode != "async" && s.Promise.Holds })
	r.must(err)
}

// crashBeforeShutdown stalls the shutdown only if Patroni's signal arrives after the restart and before redo.
func crashBeforeShutdown(r *trial) {
	_, err := r.execSQL(timeoutContext(r.T, waitTimeout), r.primary, "RESET ROLE", "CHECKPOINT") // an idle checkpointer holds no lock
	r.must(err)
	r.signal(r.primary, hasTitle("checkpointer"), syscall.SIGSTOP)
	// pgha switchover would wait for a checkpoint of its own.
	cmd := r.Host(r.primary).Command(timeoutContext(r.T, waitTimeout),
		"patronictl", "-c", "/var/lib/pgha/patroni/patroni.yml", "switchover", "--force", "--candidate", r.replica)
	r.must(cmd.Start())
	defer func() { _ = cmd.Wait() }() // it may give up before the promotion
	r.waitUntilTrue(r.primary, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'CheckpointStart'")
	r.signal(r.primary, hasTitle("checkpointer"), syscall.SIGKILL)
	r.waitForWriteOn(r.replica)
}
