//go:build full && extended

package sites

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestForcedMoveAfterRewind leaves a rewound node waiting for WAL that the new primary never had.
func TestForcedMoveAfterRewind(t *testing.T) {
	c := newClusterWithReplica(t, 20*time.Millisecond)
	old := c.AwaitHealthy(t).Leader
	cutLink(t, c)
	release := holdAfterRewind(t, c, old, clustertest.OtherDataNode(old))
	moveTo(t, c, "r1", "--allow-data-loss")
	healLink(t, c)
	// Patroni cannot reach the new primary yet, so it starts PostgreSQL again without a check.
	clustertest.AwaitTrue(t, "pgha to restart PostgreSQL on "+old, func() bool {
		return strings.Contains(c.MustRun(t, "r1", "events"), "waits for data from a former primary")
	})
	clustertest.AwaitTrue(t, "Patroni to point "+old+" to r1", func() bool {
		return strings.Contains(onHost(t, c, old, "cat "+clustertest.DataDir+"/postgresql.conf"), "host="+c.Host("r1").Addr().String())
	})
	release()
	awaitSettled(t, c, "r1")
	c.Fixture.Check(t, safety.LostCommits, old)
}

// loseSourceOfRewind leaves a rewound node waiting for WAL that the third data node has.
func loseSourceOfRewind(t *testing.T, c *clustertest.Cluster) {
	s := c.AwaitHealthy(t)
	old, source, third := s.Leader, replicaIn(s, true), replicaIn(s, false)
	release := holdAfterRewind(t, c, old, source)
	c.AwaitStatus(t, source, third+" to be in sync", func(s api.Status) bool { return replicaIn(s, true) == third })
	powerOff(t, c, source)
	release()
	c.AwaitStatus(t, third, old+" to follow "+third, func(s api.Status) bool { return s.Leader == third && replicaIn(s, true) == old })
	powerOn(t, c, source)
}

// holdAfterRewind fails over from old to next, and lets old rewind. Until release, old cannot fetch the WAL that makes it consistent.
func holdAfterRewind(t *testing.T, c *clustertest.Cluster, old, next string) (release func()) {
	t.Helper()
	powerOff(t, c, old)
	c.AwaitStatus(t, next, "a failover to "+next, func(s api.Status) bool { return s.Leader == next })
	w := startWriter(t, c, next)
	c.AwaitCommit(t, w)
	defer writeWALWithoutPause(t, c, next)()
	powerOn(t, c, old)
	// pg_rewind still uses its session after it has written the label, so only new connections are refused.
	onHost(t, c, old, `until [ -e `+clustertest.DataDir+`/backup_label ]; do sleep 0.01; done
		nft 'table inet wal { chain out { type filter hook output priority 0;
			oif != lo meta skuid postgres tcp dport 5442 tcp flags syn counter reject with tcp reset; }; }'`)
	clustertest.AwaitTrue(t, old+" to ask for more WAL", func() bool {
		return !strings.Contains(onHost(t, c, old, "nft list table inet wal"), "packets 0 ")
	})
	if state := onHost(t, c, old, "pg_isready -h /run/pgha/postgres -p 5442 || true"); !strings.Contains(state, "rejecting") {
		t.Fatalf("%s does not wait for the WAL of its rewind: %s", old, state)
	}
	return func() { onHost(t, c, old, "nft delete table inet wal") }
}

// writeWALWithoutPause makes sure that the primary's WAL has grown between the last copy of a rewind and its end.
func writeWALWithoutPause(t *testing.T, c *clustertest.Cluster, primary string) (stop func()) {
	t.Helper()
	const loop = "DO $$ BEGIN LOOP PERFORM pg_logical_emit_message(false, 'test', ''), pg_sleep(0.001); END LOOP; END $$"
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = c.Pgha(ctx, primary, "psql", "-Xc", loop) }) // it ends only by an error
	return func() {
		c.Query(t, primary, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE 'DO %pg_logical_emit_message%'")
		cancel()
		wg.Wait()
	}
}
