//go:build integration || full

package sqladmin

import (
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

func TestPsqlCommandRunsAsPrinted(t *testing.T) {
	const database = "it's=latin"
	s := pgserver.Start(t)
	s.SQL(t, "postgres", `CREATE DATABASE "it's=latin" ENCODING LATIN1 TEMPLATE template0`)
	for _, sql := range []string{"CREATE TABLE words (word text)", "INSERT INTO words VALUES ('bücher')"} {
		script := strings.Replace(PsqlCommand(database, sql), "pgha psql", s.BinDir+"/psql", 1)
		if out, err := s.Command(t.Context(), "/bin/sh", "-c", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	conn, err := s.Connect(t.Context(), database)
	must.Succeed(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	var intact bool
	must.Succeed(t, conn.QueryRow(t.Context(), `SELECT word = U&'b\00FCcher' FROM public.words`).Scan(&intact))
	if !intact {
		t.Error("the command has garbled the word")
	}
}
