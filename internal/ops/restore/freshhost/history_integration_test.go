//go:build integration || full

package freshhost

import (
	"os"
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// TestRestoreAbandonedTimeline restores a lost database to an earlier time, writes to it, and then restores the end of the
// original timeline.
func TestRestoreAbandonedTimeline(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	restoretest.Exec(t, s.Live, "CREATE TABLE orders (id int)")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (1)")
	var afterFirst time.Time
	must.Succeed(t, s.Live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&afterFirst))
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))

	// The timelines are told apart by file times, which have whole seconds.
	for archived := time.Now().Unix(); time.Now().Unix() == archived; {
		time.Sleep(10 * time.Millisecond)
	}
	b := newFreshHost(s)
	p := b.Workspace
	// serve restores a target and runs it with archiving, like a cluster.
	serve := func(to, want string) (f Source) {
		t.Helper()
		f, err := b.FindSource(ctx, to)
		must.Succeed(t, err)
		_, err = b.Restore(ctx, f, t.Logf)
		must.Succeed(t, err)
		must.Succeed(t, os.MkdirAll(p.RunDir, 0o711))
		must.Succeed(t, p.Mkdir(p.SocketDir()))
		restored, err := p.Start(ctx, false, []string{"-c", "unix_socket_directories=" + p.SocketDir(),
			"-c", "archive_command=" + pgbackrest.PushCommand(s.Repository.Config) + " --pg1-path=" + p.DataDir()})
		must.Succeed(t, err)
		defer func() { must.Succeed(t, restored.ShutDown(ctx)) }()
		must.Succeed(t, restored.WaitReady(ctx, nil))
		conn, err := restored.Connect(ctx, "postgres")
		must.Succeed(t, err)
		defer func() { must.Succeed(t, conn.Close(ctx)) }()
		if got := restoretest.Query(t, conn, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"); got != want {
			safety.WrongRestoredData.Errorf(t, "as of %q there are the orders %q, want %q", to, got, want)
		}
		restoretest.Exec(t, conn, "INSERT INTO orders VALUES (3)")
		must.Succeed(t, archivewal.Switch(ctx, conn))
		return f
	}
	serve(afterFirst.UTC().Format("2006-01-02 15:04:05.999999-07"), "1")
	f, err := b.FindSource(ctx, "")
	must.Succeed(t, err)
	_, to, found := strings.Cut(f.To, `--to "`)
	if !found {
		t.Fatalf("the newest state is told as %s", f.To)
	}
	serve(strings.TrimSuffix(to, `"`), "1 2")
	if f := serve("", "1 2 3"); f.plan.HighestTimeline != 3 {
		t.Errorf("the second attempt has begun timeline %d", f.plan.HighestTimeline)
	}
	must.Succeed(t, b.Clear(ctx))
}
