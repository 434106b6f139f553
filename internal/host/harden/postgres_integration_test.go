//go:build integration || full

package harden

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// fakePostgres simulates the configured and effective parameters of a two-node cluster.
type fakePostgres struct {
	configured  map[string]string
	defaults    map[string]string
	needRestart []string
	changes     []map[string]string // "" means reset
	rows        map[string][][]string
	fail        error
}

func (p *fakePostgres) Query(_ context.Context, _, query string) ([][]string, error) {
	for part, rows := range p.rows {
		if strings.Contains(query, part) {
			return rows, nil
		}
	}
	return nil, p.fail
}

func (p *fakePostgres) QueryAllNodes(ctx context.Context, query string) (map[string][][]string, error) {
	if !strings.Contains(query, "FROM pg_catalog.pg_settings") {
		rows, err := p.Query(ctx, "", query)
		return map[string][][]string{"n1": rows, "n2": rows}, err
	}
	var rows [][]string
	for _, name := range slices.Sorted(maps.Keys(p.defaults)) {
		value, pending := p.defaults[name], "false"
		if configured, ok := p.configured[name]; ok {
			if slices.Contains(p.needRestart, name) {
				pending = "true"
			} else {
				value = strings.TrimSuffix(configured, "s")
			}
		}
		rows = append(rows, []string{name, value, pending})
	}
	return map[string][][]string{"n1": rows, "n2": rows}, p.fail
}

func (p *fakePostgres) Parameters(context.Context) (map[string]string, error) {
	return maps.Clone(p.configured), p.fail
}

func (p *fakePostgres) SetParameters(_ context.Context, parameters map[string]*string) error {
	if p.fail != nil {
		return p.fail
	}
	change := map[string]string{}
	for name, value := range parameters {
		delete(p.configured, name)
		change[name] = ""
		if value != nil {
			p.configured[name], change[name] = *value, *value
		}
	}
	p.changes = append(p.changes, change)
	return nil
}

func newFakePostgres() *fakePostgres {
	return &fakePostgres{
		configured: map[string]string{"log_disconnections": "off", "work_mem": "8MB"},
		defaults: map[string]string{
			"authentication_timeout": "60", "log_connections": "off", "log_disconnections": "off", "log_statement": "none",
			"log_replication_commands": "off", "shared_preload_libraries": "",
		},
		needRestart: []string{"shared_preload_libraries"},
		rows:        map[string][][]string{"pg_available_extensions": {{"", "true"}}},
	}
}

func TestParametersApplyOnceAndRevert(t *testing.T) {
	for _, id := range []string{"pg-log-connections", "pg-log-statement", "pg-log-replication", "pg-authentication-timeout", "pg-audit"} {
		t.Run(id, func(t *testing.T) {
			d := newFakeDebian(t)
			p := newFakePostgres()
			d.Postgres = p
			original := maps.Clone(p.configured)
			o := Options{Profile: Strict, IDs: []string{id}}
			requireStatus(t, d, Check, o, Noncompliant)
			requireStatus(t, d, Apply, o, Applied)
			requireStatus(t, d, Check, o, OK)
			requireStatus(t, d, Apply, o, OK)
			if len(p.changes) != 1 {
				t.Errorf("it took %d changes: %v", len(p.changes), p.changes)
			}
			if err := Revert(t.Context(), d.Host, Options{}); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(original, p.configured); diff != "" {
				t.Errorf("after revert (-before +after):\n%s", diff)
			}
		})
	}
}

func TestChangedParameterBlocksRevert(t *testing.T) {
	d := newFakeDebian(t)
	p := newFakePostgres()
	d.Postgres = p
	requireStatus(t, d, Apply, Options{Profile: Server, IDs: []string{"pg-log-statement"}}, Applied)
	p.configured["log_statement"] = "all"
	var changed *ChangedError
	if err := Revert(t.Context(), d.Host, Options{}); !errors.As(err, &changed) {
		t.Fatalf("got %v, want that it was changed since", err)
	}
	if p.configured["log_statement"] != "all" {
		t.Errorf("log_statement is %q", p.configured["log_statement"])
	}
	if err := Revert(t.Context(), d.Host, Options{Force: true}); err != nil {
		t.Fatal(err)
	}
	if value, set := p.configured["log_statement"]; set {
		t.Errorf("log_statement is still set, to %q", value)
	}
}

// TestPartialRevertWithoutDaemon checks that other entries are reverted while parameters stay in the record.
func TestPartialRevertWithoutDaemon(t *testing.T) {
	d := newFakeDebian(t)
	p := newFakePostgres()
	d.Postgres = p
	requireStatus(t, d, Apply, Options{Profile: Server, IDs: []string{"pg-log-statement"}}, Applied)
	requireStatus(t, d, Apply, Options{Profile: Server, IDs: []string{"login-defs-hash"}}, Applied)
	d.Postgres = nil
	if err := Revert(t.Context(), d.Host, Options{}); err == nil || !strings.Contains(err.Error(), "start pgha") {
		t.Fatalf("got %v, want to be told to start pgha", err)
	}
	if strings.Contains(d.read(loginDefs), "YESCRYPT") {
		t.Error("login.defs was not reverted")
	}
	d.Postgres = p
	if err := Revert(t.Context(), d.Host, Options{}); err != nil {
		t.Fatal(err)
	}
	if _, set := p.configured["log_statement"]; set {
		t.Error("log_statement was not reverted")
	}
}

// TestMissingPgauditIsNotLoaded guards against a setting that would keep a node from starting.
func TestMissingPgauditIsNotLoaded(t *testing.T) {
	d := newFakeDebian(t)
	p := newFakePostgres()
	d.Postgres = p
	p.rows["pg_available_extensions"] = [][]string{{"", "false"}}
	requireStatus(t, d, Apply, Options{Profile: Strict, IDs: []string{"pg-audit"}}, OK)
	if len(p.changes) != 0 {
		t.Errorf("changed: %v", p.changes)
	}
}
