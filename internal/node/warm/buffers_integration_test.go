//go:build integration || full

package warm

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

func TestSharedBuffersAreListedOnlyAfterReads(t *testing.T) {
	s := pgserver.Start(t, "autovacuum=off", "allow_in_place_tablespaces=on", "shared_buffers=128MB")
	sql := func(commands ...string) string { return s.SQL(t, "postgres", commands...) }
	sql("CREATE TABLESPACE other LOCATION ''", "CREATE TABLE a AS SELECT 1", "CREATE TABLE b TABLESPACE other AS SELECT 1", "VACUUM a",
		"CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no DDL'; END$$",
		"CREATE EVENT TRIGGER refuse ON ddl_command_start EXECUTE FUNCTION refuse()")
	connect := func(ctx context.Context) (*pgx.Conn, error) { return s.Connect(ctx, "postgres") }
	l, start := &bufferList{reads: -minNewPages}, time.Now()
	refresh := func(after time.Duration) (listed bool) {
		l.latest.Store(map[string]bitmap{})
		must.Succeed(t, l.refresh(t.Context(), start.Add(after), connect))
		return len(l.files()) > 0
	}
	refresh(0)
	for _, file := range []string{"('a')", "('a') || '_vm'", "('b')", "('pg_database')"} {
		path := sql("SELECT pg_relation_filepath" + file)
		for _, buffers := range []bool{true, false} {
			b, err := listCached(t.Context(), s.Dir+"/data", l.files(), batchRequest{Buffers: buffers, Urgent: true}, maxBatchFiles)
			must.Succeed(t, err)
			if got := slices.ContainsFunc(b.Files, func(f cachedFile) bool { return f.Path == path && f.Pages.has(0) }); got != buffers {
				t.Errorf("%q with Buffers=%t: listed is %t", path, buffers, got)
			}
		}
	}
	if got := sql("SELECT count(*) FROM pg_proc WHERE probin LIKE '%buffercache'"); got != "0" {
		t.Errorf("%s functions remain", got)
	}
	if refresh(time.Hour) {
		t.Error("listed the buffers of an idle server again")
	}
	l.reads -= minNewPages
	if early, late := refresh(time.Second), refresh(time.Hour); early || !late {
		t.Errorf("after reads: listed after a second: %t, after an hour: %t", early, late)
	}
}
