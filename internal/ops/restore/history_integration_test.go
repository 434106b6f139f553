//go:build integration || full

package restore

import (
	"os"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/safety"
)

// TestSecondAttempt has a lost database back as it was at a time, writes to it, and then wants
// all that there was after all.
func TestSecondAttempt(t *testing.T) {
	s := newSite(t)
	ctx := t.Context()
	tell(t, s.live, "CREATE TABLE orders (id int)")
	s.backUp(t)
	tell(t, s.live, "INSERT INTO orders VALUES (1)")
	var one time.Time
	must(t, s.live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&one))
	tell(t, s.live, "INSERT INTO orders VALUES (2)")
	must(t, sealWAL(ctx, s.live))

	// The timelines are told apart by file times, which have whole seconds.
	for archived := time.Now().Unix(); time.Now().Unix() == archived; {
		time.Sleep(10 * time.Millisecond)
	}
	b := s.blank()
	p := b.Place
	// serve has what was restored serve and archive, as the cluster would.
	serve := func(to, want string) (f Found) {
		t.Helper()
		f, err := b.Find(ctx, to)
		must(t, err)
		_, err = b.Restore(ctx, f, t.Logf)
		must(t, err)
		must(t, os.MkdirAll(p.Run, 0o711))
		must(t, p.mkdir(p.SocketDir()))
		restored, err := p.start(ctx, false, []string{"-c", "unix_socket_directories=" + p.SocketDir(), "-c", "archive_command=" + pgbackrest.PushCommand(s.engine.Config) + " --pg1-path=" + p.data()})
		must(t, err)
		defer func() { must(t, restored.quit(ctx)) }()
		must(t, restored.follow(ctx, nil))
		conn, err := restored.connect(ctx, "postgres")
		must(t, err)
		defer func() { must(t, conn.Close(ctx)) }()
		if got := ask(t, conn, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"); got != want {
			safety.WrongRestoredData.Errorf(t, "as of %q there are the orders %q, want %q", to, got, want)
		}
		tell(t, conn, "INSERT INTO orders VALUES (3)")
		must(t, sealWAL(ctx, conn))
		return f
	}
	serve(one.UTC().Format("2006-01-02 15:04:05.999999-07"), "1")
	f, err := b.Find(ctx, "")
	must(t, err)
	_, to, told := strings.Cut(f.To, `--to "`)
	if !told {
		t.Fatalf("the newest state is told as %s", f.To)
	}
	serve(strings.TrimSuffix(to, `"`), "1 2")
	if f := serve("", "1 2 3"); f.plan.highest != 3 {
		t.Errorf("the second attempt has begun timeline %d", f.plan.highest)
	}
	must(t, b.Clear(ctx))
}
