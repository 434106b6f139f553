//go:build integration || full

package switchover

import (
	"context"
	"fmt"
	"testing"
	"time"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func TestReadWork(t *testing.T) {
	s := pgserver.Start(t)
	s.SQL(t, "postgres", "CREATE TABLE t (a int)")
	for _, session := range []struct{ name, first, unfinished string }{
		{"idle", "", ""},
		{"pgha internal", "BEGIN", ""},
		{"pg_dump", "BEGIN", ""},
		{"forgotten", "BEGIN; INSERT INTO public.t VALUES (1)", ""},
		{"report", "", "SELECT pg_sleep(600)"},
		{"migration", "", "CREATE INDEX CONCURRENTLY ON public.t (a)"},
	} {
		conn, err := s.Connect(t.Context(), "postgres")
		must.Succeed(t, err)
		t.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
		_, err = conn.Exec(t.Context(), "SET application_name = '"+session.name+"';"+session.first)
		must.Succeed(t, err)
		conn.PgConn().Exec(context.Background(), session.unfinished)
	}
	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	const always = "index build true false; dump false false; "
	for long, want := range map[time.Duration]string{time.Hour: always, 0: always + "transaction false true; transaction false false; "} {
		wait.ForSuccess(t, want, func(ctx context.Context) error {
			work, err := readWork(ctx, conn, "n1", long)
			must.Succeed(t, err)
			got := ""
			for _, w := range work {
				got += fmt.Sprintf("%s %t %t; ", w.Kind, w.Concurrent, w.Stalled)
			}
			if got != want {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
	}
}
