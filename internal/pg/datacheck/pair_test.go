//go:build integration || full

package datacheck

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// pair is a primary with a streaming replica, and the tablespace "extra".
type pair struct {
	servers map[string]*pgserver.Server
	copies  []Copy
}

func startPair(t *testing.T, checksums bool, prepare ...func(*pgserver.Server)) *pair {
	primary, replica := pgserver.New(t, "--data-checksums"), pgserver.New(t)
	if !checksums {
		primary.Run(t, "pg_checksums", "--disable", "--no-sync")
	}
	for _, change := range prepare {
		change(primary)
	}
	// Few buffers make the servers write pages all the time.
	settings := []string{"shared_buffers=2MB", "wal_keep_size=2GB", "max_wal_size=1GB", "max_prepared_transactions=2"}
	primary.Start(t, settings...)
	must.Succeed(t, primary.Command(t.Context(), "mkdir", primary.Dir+"/extra").Run())
	primary.SQL(t, "postgres", "CREATE TABLESPACE extra LOCATION '"+primary.Dir+"/extra'", "CREATE DATABASE app")
	must.Succeed(t, os.RemoveAll(replica.Dir+"/data"))
	primary.Run(t, "pg_basebackup", "-RN", "-c", "fast", "-D", replica.Dir+"/data", "-T", primary.Dir+"/extra="+replica.Dir+"/extra")
	replica.Start(t, settings...)
	p := &pair{servers: map[string]*pgserver.Server{"primary": primary, "replica": replica}}
	for _, name := range []string{"primary", "replica"} {
		c := filesIn(name, p.dataDir(name))
		c.Connect = p.servers[name].Connect
		p.copies = append(p.copies, c)
	}
	return p
}

func (p *pair) dataDir(node string) string { return filepath.Join(p.servers[node].Dir, "data") }

func (p *pair) sql(t *testing.T, commands ...string) string {
	t.Helper()
	return p.servers["primary"].SQL(t, "app", commands...)
}

// file returns the path of a relation, which is given as an expression.
func (p *pair) file(t *testing.T, node, relation string) string {
	t.Helper()
	return filepath.Join(p.dataDir(node), p.sql(t, "SELECT pg_relation_filepath("+relation+")"))
}

// scan scans both copies.
func (p *pair) scan(t *testing.T, sizesOnly bool) []Finding {
	t.Helper()
	horizon := uint64(math.MaxUint64)
	for _, c := range p.copies {
		server, err := c.Inspect(t.Context())
		must.Succeed(t, err)
		horizon = min(horizon, server.Written)
	}
	all := Findings{}
	for _, c := range p.copies {
		scan := Scan{Self: c, DataDir: p.dataDir(c.Name), Copies: p.copies, Horizon: horizon, SizesOnly: sizesOnly}
		scan.OnProgress = func(int64) {}
		found, err := scan.Run(t.Context())
		must.Succeed(t, err)
		all.Add(slices.Concat(found["primary"], found["replica"])...)
	}
	return slices.Concat(all["primary"], all["replica"])
}

func (p *pair) compareCommits(t *testing.T) []Finding {
	t.Helper()
	found, err := CompareCommits(t.Context(), p.copies, false)
	must.Succeed(t, err)
	return found
}
