package config

import (
	"reflect"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

// Values must survive formatting and parsing, even if they look like YAML syntax.
func TestDocumentRoundTrip(t *testing.T) {
	s := sampleSettings()
	s.Postgres["a.b"], s.Postgres["quoted"], s.Postgres["number"] = "on", `x: "y" # 'z'`, "0.90"
	doc := FormatDocument(s, []Value{{Key: "postgresql.shared_buffers", Value: "1GB", Where: "sized"}})
	if !strings.Contains(doc, `# shared_buffers: "1GB"  (sized)`) {
		t.Errorf("it does not show what is sized:\n%s", doc)
	}
	got, err := ParseDocument(s, doc)
	if err != nil || !reflect.DeepEqual(got, s) {
		t.Errorf("%v, %v in:\n%s", Compare(s, got), err, doc)
	}
	for _, empty := range []cluster.Settings{{Profile: "fast", ClientNets: s.ClientNets},
		{Profile: "wide", ClientNets: s.ClientNets, Async: true}} {
		got, err := ParseDocument(empty, FormatDocument(empty, nil))
		if err != nil || len(Compare(empty, got)) > 0 {
			t.Errorf("%v, %v", Compare(empty, got), err)
		}
	}
}

func TestParseDocument(t *testing.T) {
	const head = "clients: [10.0.0.0/8]\n"
	for _, c := range []struct{ name, doc, key, want string }{
		{"bare words", head + "async: on\n", "async", "on"},
		{"a boolean", head + "async: false\n", "async", ""},
		{"a number", head + "postgresql:\n  max_connections: 200\n", "postgresql.max_connections", "200"},
		{"a fraction", head + "postgresql:\n  checkpoint_completion_target: 0.90\n", "postgresql.checkpoint_completion_target", "0.90"},
		{"a bare switch", head + "postgresql:\n  jit: off\n", "postgresql.jit", "off"},
		{"single quotes", head + "postgresql:\n  search_path: 'a, b'\n", "postgresql.search_path", "a, b"},
		{"a comment", head + "postgresql:\n  work_mem: 8MB # eight\n", "postgresql.work_mem", "8MB"},
		{"a byte-order mark, of Windows", "\ufeff" + head + "async: on\r\n", "async", "on"},
		{"nothing of PostgreSQL", head + "postgresql:\n", "postgresql.work_mem", ""},
	} {
		got, err := ParseDocument(cluster.Settings{}, c.doc)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		value := ""
		for _, d := range Compare(cluster.Settings{}, got) {
			if d.Key == c.key {
				value = d.New
			}
		}
		if value != c.want {
			t.Errorf("%s: %s is %q, want %q", c.name, c.key, value, c.want)
		}
	}
	for _, c := range []struct{ name, doc, want string }{
		{"an unknown key", head + "profil: wide\n", "line 2"},
		{"no YAML", head + "postgresql: [\n", "line 2"},
		{"a list of parameters", head + "postgresql:\n  - work_mem\n", "line"},
		{"a second document", head + "---\nasync: on\n", "line ---"},
		{"Latin-1", head + "san: [b\xfccher.example]\n", "UTF-8: check the characters in line 2"},
		{"no clients", "profile: wide\n", "cannot be empty"},
		{"a wrong rule", head + "hba: [host all all all trust]\n", "only hostssl"},
		{"an owned parameter", head + "postgresql:\n  port: 1\n", "port cannot be set"},
		{"an unknown key of a node", head + "nodes:\n  n1:\n    profile: wide\n", "line 4"},
	} {
		if _, err := ParseDocument(cluster.Settings{}, c.doc); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
