//go:build integration || full

package collation

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func newTestReindexer(s server, database string) (*Reindexer, *[]string) {
	var rebuilt []string
	return &Reindexer{
		Dial: s.dialer(database), Skip: func(Index) bool { return false },
		OnDone: func(i Index) { rebuilt = append(rebuilt, i.Name) }, OnProgress: func(Index, float64, string) {},
	}, &rebuilt
}

func mustInspect(t *testing.T, dial DialFunc) Database {
	t.Helper()
	conn, err := dial.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(t.Context())) }()
	d, err := Inspect(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// A running rebuild locks out other runs, and its leftover index does not hinder a retry.
func TestInterruptedReindex(t *testing.T) {
	s := newServer(t)
	s.exec(t, "postgres", `CREATE TABLE words AS SELECT i::text AS word FROM generate_series(1, 100) i`,
		`CREATE COLLATION old (provider = icu, locale = 'lv')`,
		`CREATE INDEX of_words ON words (word COLLATE old)`, `UPDATE pg_collation SET collversion = '1' WHERE collname = 'old'`)
	dial := s.dialer("postgres")
	writer, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Close(context.WithoutCancel(t.Context())) }()
	if _, err := writer.Exec(t.Context(), "BEGIN; INSERT INTO words VALUES ('x')"); err != nil { // blocks the rebuild
		t.Fatal(err)
	}
	d := mustInspect(t, dial)
	if len(d.Indexes) != 1 || d.Mismatches[0].Name != "public.old" || d.Mismatches[0].Change != Unknown {
		t.Fatalf("it finds %+v", d)
	}
	ctx, cancel := context.WithCancel(t.Context())
	blockers := make(chan string, 1)
	first, _ := newTestReindexer(s, "postgres")
	first.OnProgress = func(_ Index, _ float64, blocker string) {
		if blocker != "" {
			select {
			case blockers <- blocker:
			default:
			}
		}
	}
	done := make(chan error)
	go func() { _, err := first.Run(ctx, d); done <- err }()
	if blocker := <-blockers; !strings.Contains(blocker, "postgres in database postgres, open since ") {
		t.Errorf("it waits for %q", blocker)
	}
	second, rebuilt := newTestReindexer(s, "postgres")
	if _, err := second.Run(t.Context(), d); !errors.Is(err, ErrBusy) {
		t.Errorf("a second one: %v", err)
	}
	cancel()
	if err := <-done; err == nil {
		t.Error("it was cut, and says nothing")
	}
	if _, err := writer.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	for err = ErrBusy; errors.Is(err, ErrBusy); { // until the server has noticed
		_, err = second.Run(t.Context(), mustInspect(t, dial))
	}
	if err != nil || len(*rebuilt) != 1 {
		t.Errorf("made %q: %v", *rebuilt, err)
	}
	if got := s.exec(t, "postgres", `SELECT string_agg(indexrelid::regclass::text, ' ') FROM pg_index WHERE indrelid = 'words'::regclass`); got != "of_words" {
		t.Errorf("there are the indexes %s", got)
	}
}
