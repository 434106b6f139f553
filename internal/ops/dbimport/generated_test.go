//go:build full

package dbimport

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"pgha/api"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

// TestGeneratedSources imports PGHA_SEEDS random databases, from PGHA_SEED on.
func TestGeneratedSources(t *testing.T) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("PGHA_SEED"), "1"), 10, 64)
	expect(t, err)
	count, err := strconv.ParseUint(cmp.Or(os.Getenv("PGHA_SEEDS"), "1"), 10, 64)
	expect(t, err)
	locales := pgserver.New(t).Dir // a directory that PostgreSQL's user can read
	localedef := exec.CommandContext(t.Context(), "localedef", "-i", "es_AR", "-f", "UTF-8", filepath.Join(locales, monetaryLocale))
	if out, err := localedef.CombinedOutput(); err != nil {
		t.Fatalf("localedef: %v: %s", err, out)
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { importGenerated(t, rand.New(rand.NewPCG(seed, 61)), locales) })
	}
}

// startHostilePair starts the servers, and spreads hostile settings over the source's server, its roles and the database shop.
func startHostilePair(t *testing.T, random *rand.Rand, locales string) pair {
	port := freeport.Next(t)
	p := pair{from: pgserver.New(t), to: pgserver.New(t)}
	p.req.Source = fmt.Sprintf("postgres://admin:hunter%%272@127.0.0.1:%d/shop?sslmode=disable", port)
	p.from.Env = []string{fmt.Sprint("PGPORT=", port), "LOCPATH=" + locales}
	if random.IntN(2) == 0 {
		p.to.Env = []string{"LOCPATH=" + locales}
	}
	p.from.WriteConfig(t, "pg_hba.conf", "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
	p.from.Start(t, "listen_addresses=127.0.0.1", "wal_level=logical")
	p.to.Start(t, "wal_retrieve_retry_interval=100ms")
	encoding := pick(random, []string{"UTF8", "LATIN9"})
	script := []string{sourceRoles, "CREATE DATABASE shop OWNER app TEMPLATE template0 ENCODING " + encoding}
	for _, name := range slices.Sorted(maps.Keys(hostileSettings)) {
		if where := pick(random, []string{"SYSTEM", "ROLE ALL", "DATABASE shop", ""}); where != "" {
			script = append(script, fmt.Sprintf("ALTER %s SET %s = '%s'", where, name, pick(random, hostileSettings[name])))
		}
	}
	t.Log(script[1:])
	p.from.SQL(t, "postgres", append(script, "ALTER SYSTEM SET work_mem = '5MB'", "SELECT pg_reload_conf()")...)
	wait.Until(t, "the source's settings", func() bool { return p.from.SQL(t, "shop", "SHOW work_mem") == "5MB" })
	// An application's sessions have the servers' defaults.
	p.from.Env = append(p.from.Env, "PGOPTIONS=")
	return p
}

func importGenerated(t *testing.T, random *rand.Rand, locales string) {
	p := startHostilePair(t, random, locales)
	var tables []generatedTable
	script := []string{generatedBase}
	for n := range 8 {
		table := generateTable(random, n)
		tables = append(tables, table)
		script = append(script, "SET ROLE app", table.create, "RESET ROLE", table.insert(1, 100))
	}
	p.from.SQL(t, "shop", append(script, "SET ROLE app", "SELECT lo_from_bytea(0, convert_to(repeat('contract', 300000), 'UTF8'))")...)
	wait.Until(t, "the statistics of the large object, which count as a write", func() bool {
		return p.from.SQL(t, "shop", "SELECT pg_stat_get_tuples_inserted('pg_largeobject'::regclass)") != "0"
	})
	p.req.Offline = random.IntN(4) == 0
	change := func(tables []generatedTable) {
		for _, table := range tables {
			p.from.SQL(t, "shop", table.change(random)...)
		}
	}
	expect(t, p.start(t.Context(), at("copying the tables", func() { change(tables[:4]) })))
	if !p.req.Offline {
		change(tables[4:])
		rehearsal, err := call(t.Context(), p, (*job).rehearse, struct{}{})
		if err != nil || rehearsal[0].Comparison == nil || len(rehearsal[0].Comparison.Different) > 0 {
			t.Fatalf("the rehearsal found %+v: %v", rehearsal, err)
		}
		_, err = call(t.Context(), p, (*job).finish, api.ImportEndRequest{})
		expect(t, err)
	}
	p.to.Env = append(p.to.Env, "PGOPTIONS=")
	for _, table := range tables {
		equal(t, binaryRows(t, p.to, table.name), binaryRows(t, p.from, table.name))
	}
	p.to.SQL(t, "shop", "CREATE EXTENSION amcheck SCHEMA public",
		"SELECT public.bt_index_check(indexrelid, true) FROM pg_index WHERE indexprs IS NOT NULL AND pg_relation_size(indexrelid) > 0")
	const behaviour = `SELECT '03/04/2026'::date, timestamptz '2026-03-01 00:00+00', interval '-1 day 2 hours', 1 / 3::float8, 'a'::bytea,
		'{NULL}'::text[], NULL = 1, to_tsvector('corriendo'), current_schemas(false), current_setting('xmloption'), md5(lo_get(oid))
		FROM pg_largeobject_metadata`
	equal(t, p.to.SQL(t, "shop", behaviour), p.from.SQL(t, "shop", behaviour))
}

// binaryRows returns a table's rows in binary form, which no setting changes. The product compares hashes of text instead.
func binaryRows(t *testing.T, s *pgserver.Server, table string) string {
	values := s.SQL(t, "shop", `SELECT string_agg(format('encode(%s(%I), %L)', typsend, attname, 'hex'), ', ' ORDER BY attname)
		FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
		WHERE attrelid = '`+table+`'::regclass AND attnum > 0`)
	return s.SQL(t, "shop", "SELECT "+values+" FROM "+table+" ORDER BY id")
}
