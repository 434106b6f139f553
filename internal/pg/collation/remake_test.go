//go:build integration || full

package collation

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func remaking(s server, database string) (*Remaking, *[]string) {
	var made []string
	return &Remaking{
		Dial: s.session(database), Skip: func(Index) bool { return false },
		Made: func(i Index) { made = append(made, i.Name) }, Doing: func(Index, float64, string) {},
	}, &made
}

func look(t *testing.T, dial Session) Database {
	t.Helper()
	conn, err := dial.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(t.Context())) }()
	d, err := Look(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestCut: one who is at it keeps others away, and an index that he leaves is no hindrance.
func TestCut(t *testing.T) {
	s := newServer(t)
	s.do(t, "postgres", `CREATE TABLE words AS SELECT i::text AS word FROM generate_series(1, 100) i`, `CREATE COLLATION old (provider = icu, locale = 'lv')`,
		`CREATE INDEX of_words ON words (word COLLATE old)`, `UPDATE pg_collation SET collversion = '1' WHERE collname = 'old'`)
	dial := s.session("postgres")
	writer, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Close(context.WithoutCancel(t.Context())) }()
	if _, err := writer.Exec(t.Context(), "BEGIN; INSERT INTO words VALUES ('x')"); err != nil { // the index waits for its end
		t.Fatal(err)
	}
	d := look(t, dial)
	if len(d.Indexes) != 1 || d.Orders[0].Name != "public.old" || d.Orders[0].Change != Unknown {
		t.Fatalf("it finds %+v", d)
	}
	ctx, cut := context.WithCancel(t.Context())
	waits := make(chan string, 1)
	first, _ := remaking(s, "postgres")
	first.Doing = func(_ Index, _ float64, who string) {
		if who != "" {
			select {
			case waits <- who:
			default:
			}
		}
	}
	ended := make(chan error)
	go func() { _, err := first.Run(ctx, d); ended <- err }()
	if who := <-waits; !strings.Contains(who, "postgres in database postgres, open since ") {
		t.Errorf("it waits for %q", who)
	}
	second, made := remaking(s, "postgres")
	if _, err := second.Run(t.Context(), d); !errors.Is(err, ErrBusy) {
		t.Errorf("a second one: %v", err)
	}
	cut()
	if err := <-ended; err == nil {
		t.Error("it was cut, and says nothing")
	}
	if _, err := writer.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	for err = ErrBusy; errors.Is(err, ErrBusy); { // until the server has noticed
		_, err = second.Run(t.Context(), look(t, dial))
	}
	if err != nil || len(*made) != 1 {
		t.Errorf("made %q: %v", *made, err)
	}
	if got := s.do(t, "postgres", `SELECT string_agg(indexrelid::regclass::text, ' ') FROM pg_index WHERE indrelid = 'words'::regclass`); got != "of_words" {
		t.Errorf("there are the indexes %s", got)
	}
}
