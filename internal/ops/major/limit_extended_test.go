//go:build full && extended

package major

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// The servers are real. The simulated clock stands still during their queries.
func TestHaltWaitsOnlyWhileReplayAdvances(t *testing.T) {
	primary, replica := pgserver.Start(t, "synchronous_standby_names=walreceiver"), pgserver.New(t)
	data := filepath.Join(replica.Dir, "data")
	must.Succeed(t, os.RemoveAll(data))
	primary.Run(t, "pg_basebackup", "--write-recovery-conf", "--no-sync", "--checkpoint=fast", "--pgdata="+data)
	replica.Start(t)
	const commit = "SET synchronous_commit = remote_apply; SELECT lo_create(0)"
	primary.SQL(t, "postgres", commit)
	n := node.New(config.Paths{Run: t.TempDir()}, config.File{}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Config.Ports.Postgres = 5432
	must.Succeed(t, os.Symlink(replica.Dir, n.Paths.PostgresSocket()))
	synctest.Test(t, func(t *testing.T) {
		const pause = 40 * time.Second
		operation, cancel := stall.WithLimit(t.Context(), 2*pause)
		defer cancel()
		start, ended := time.Now(), make(chan time.Duration, 1)
		go func() {
			New(n, Deps{}).waitForReplay(operation)
			ended <- time.Since(start)
		}()
		for range 2 {
			<-time.After(pause)
			primary.SQL(t, "postgres", commit)
		}
		replica.SQL(t, "postgres", "SELECT pg_wal_replay_pause()")
		if waited := <-ended; waited < 2*pause+time.Minute || operation.Err() != nil {
			t.Errorf("ended after %s; the operation: %v", waited, operation.Err())
		}
	})
}

// shellPostgres runs the shell in place of each program.
type shellPostgres struct{ ops.LocalPostgres }

func (shellPostgres) DatabaseCommand(ctx context.Context, _ string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "/bin/sh", args...)
}

func TestUpgradeTellsSlowProgramFromStuck(t *testing.T) {
	u := &Upgrader{deps: Deps{LocalPostgres: shellPostgres{}}}
	advanced := errors.New("advanced")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	const slow = "for i in $(seq 1200); do printf %9000s >/dev/null; sleep 0.1; done"
	_, err := u.exec(stall.OnProgress(ctx, func() { cancel(advanced) }), "/", "pg_upgrade", "-c", slow)
	if !errors.Is(context.Cause(ctx), advanced) {
		t.Errorf("a slow program reported no progress: %v", err)
	}
	err = stall.Run(t.Context(), 3*time.Second, func(ctx context.Context) error {
		_, err := u.exec(ctx, "/", "pg_upgrade", "-c", "exec sleep 120")
		return err
	})
	if !errors.Is(err, stall.ErrStalled) {
		t.Errorf("a stuck program: %v", err)
	}
}
