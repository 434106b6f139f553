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

// fakePostgres is a cluster of two nodes in memory: the operator's parameters, and
// what PostgreSQL shows for them.
type fakePostgres struct {
	own      map[string]string
	defaults map[string]string
	waits    []string            // parameters that need a restart
	changes  []map[string]string // "" is taken away
	rows     map[string][][]string
	fail     error
}

func (p *fakePostgres) Rows(_ context.Context, _, query string) ([][]string, error) {
	for part, rows := range p.rows {
		if strings.Contains(query, part) {
			return rows, nil
		}
	}
	return nil, p.fail
}

func (p *fakePostgres) Everywhere(ctx context.Context, query string) (map[string][][]string, error) {
	if !strings.Contains(query, "FROM pg_catalog.pg_settings") {
		rows, err := p.Rows(ctx, "", query)
		return map[string][][]string{"n1": rows, "n2": rows}, err
	}
	var rows [][]string
	for _, name := range slices.Sorted(maps.Keys(p.defaults)) {
		value, pending := p.defaults[name], "false"
		if own, ok := p.own[name]; ok {
			if slices.Contains(p.waits, name) {
				pending = "true"
			} else {
				value = strings.TrimSuffix(own, "s")
			}
		}
		rows = append(rows, []string{name, value, pending})
	}
	return map[string][][]string{"n1": rows, "n2": rows}, p.fail
}

func (p *fakePostgres) Parameters(context.Context) (map[string]string, error) {
	return maps.Clone(p.own), p.fail
}

func (p *fakePostgres) Change(_ context.Context, parameters map[string]*string) error {
	if p.fail != nil {
		return p.fail
	}
	change := map[string]string{}
	for name, value := range parameters {
		delete(p.own, name)
		change[name] = ""
		if value != nil {
			p.own[name], change[name] = *value, *value
		}
	}
	p.changes = append(p.changes, change)
	return nil
}

func newPostgres() *fakePostgres {
	return &fakePostgres{
		own: map[string]string{"log_disconnections": "off", "work_mem": "8MB"},
		defaults: map[string]string{
			"authentication_timeout": "60", "log_connections": "off", "log_disconnections": "off", "log_statement": "none",
			"log_replication_commands": "off", "shared_preload_libraries": "",
		},
		waits: []string{"shared_preload_libraries"},
		rows:  map[string][][]string{"pg_available_extensions": {{"", "true"}}},
	}
}

// TestParameterRules: what is set through the cluster's settings is set once, and
// what the operator had set before comes back.
func TestParameterRules(t *testing.T) {
	for _, id := range []string{"pg-log-connections", "pg-log-statement", "pg-log-replication", "pg-authentication-timeout", "pg-audit"} {
		t.Run(id, func(t *testing.T) {
			d := newDebian(t)
			p := newPostgres()
			d.Postgres = p
			was := maps.Clone(p.own)
			o := Options{Profile: Strict, IDs: []string{id}}
			expect(t, d, Check, o, Wrong)
			expect(t, d, Apply, o, Applied)
			expect(t, d, Check, o, OK)
			expect(t, d, Apply, o, OK)
			if len(p.changes) != 1 {
				t.Errorf("it took %d changes: %v", len(p.changes), p.changes)
			}
			if err := Revert(t.Context(), d.Host, Options{}); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(was, p.own); diff != "" {
				t.Errorf("after revert (-before +after):\n%s", diff)
			}
		})
	}
}

// TestParameterChangedSince: what somebody else has set afterwards is theirs.
func TestParameterChangedSince(t *testing.T) {
	d := newDebian(t)
	p := newPostgres()
	d.Postgres = p
	expect(t, d, Apply, Options{Profile: Server, IDs: []string{"pg-log-statement"}}, Applied)
	p.own["log_statement"] = "all"
	var changed *ChangedError
	if err := Revert(t.Context(), d.Host, Options{}); !errors.As(err, &changed) {
		t.Fatalf("got %v, want that it was changed since", err)
	}
	if p.own["log_statement"] != "all" {
		t.Errorf("log_statement is %q", p.own["log_statement"])
	}
	if err := Revert(t.Context(), d.Host, Options{Force: true}); err != nil {
		t.Fatal(err)
	}
	if value, set := p.own["log_statement"]; set {
		t.Errorf("log_statement is still set, to %q", value)
	}
}

// TestParametersWithoutDaemon: the rest can be reverted, and the record stays for
// what cannot.
func TestParametersWithoutDaemon(t *testing.T) {
	d := newDebian(t)
	p := newPostgres()
	d.Postgres = p
	expect(t, d, Apply, Options{Profile: Server, IDs: []string{"pg-log-statement"}}, Applied)
	expect(t, d, Apply, Options{Profile: Server, IDs: []string{"login-defs-hash"}}, Applied)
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
	if _, set := p.own["log_statement"]; set {
		t.Error("log_statement was not reverted")
	}
}

// TestPgauditNotEverywhere: a node that cannot load it would not start.
func TestPgauditNotEverywhere(t *testing.T) {
	d := newDebian(t)
	p := newPostgres()
	d.Postgres = p
	p.rows["pg_available_extensions"] = [][]string{{"", "false"}}
	expect(t, d, Apply, Options{Profile: Strict, IDs: []string{"pg-audit"}}, OK)
	if len(p.changes) != 0 {
		t.Errorf("changed: %v", p.changes)
	}
}
