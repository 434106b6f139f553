//go:build full

package patroni

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// testSyncKeyRequiresWaitingCommits restarts a standby while the leader's checkpointer cannot reload the settings, as during an
// immediate checkpoint. Backends do not wait for the standby yet, so the sync key must not name it.
func (e *testEnv) testSyncKeyRequiresWaitingCommits(t *testing.T, leader, standby *node) {
	t.Helper()
	conn := leader.connectSuperuser(t)
	_, err := conn.Exec(t.Context(), "CREATE TABLE alone AS SELECT 1 AS i") // returns once no standby is synchronous
	must.Succeed(t, err)
	pause := func(target *node, backend string) (resume func()) {
		t.Helper()
		var pid int
		wait.ForSuccess(t, "the "+backend, func(ctx context.Context) error {
			return target.connectSuperuser(t).QueryRow(ctx, "SELECT pid FROM pg_stat_activity WHERE backend_type = $1", backend).Scan(&pid)
		})
		must.Succeed(t, syscall.Kill(pid, syscall.SIGSTOP))
		resume = func() { _ = syscall.Kill(pid, syscall.SIGCONT) }
		t.Cleanup(resume)
		return resume
	}

	resume := pause(leader, "checkpointer")
	standby.start(t)
	standby.waitRole(t, RoleReplica)
	wait.ForSuccess(t, "the leader to look at its standby", func(context.Context) error {
		if slices.Contains(e.view(t).Sync.Standbys, standby.conf.Name) {
			t.Fatal("the sync key names a standby for which no commit waits")
		}
		log, err := os.ReadFile(leader.log)
		if err == nil && !bytes.Contains(log, []byte("no standby is synchronous yet")) {
			err = errors.New("it has not")
		}
		return err
	})
	_, err = conn.Exec(t.Context(), "INSERT INTO alone VALUES (2)")
	must.Succeed(t, err)
	resume()
	waitStreaming(t, leader, standby)

	resume = pause(standby, "walreceiver")
	done := make(chan error, 1)
	go func() {
		_, err := conn.Exec(t.Context(), "INSERT INTO alone VALUES (3)")
		done <- err
	}()
	other := leader.connectSuperuser(t)
	wait.ForSuccess(t, "a commit to wait for the standby", func(ctx context.Context) error {
		select {
		case err := <-done:
			must.Succeed(t, err)
			safety.LostCommits.Fatalf(t, "a commit has not waited for the standby in the sync key")
		default:
		}
		var waiting int
		err := other.QueryRow(ctx, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'").Scan(&waiting)
		if err == nil && waiting == 0 {
			err = fmt.Errorf("none waits")
		}
		return err
	})
	resume()
	must.Succeed(t, <-done)
}
