package config

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"pgha/internal/model/cluster"
)

const oneClient = "clients: [10.0.0.0/8]\n"

func TestEquivalentSettings(t *testing.T) {
	for _, tc := range [][2]string{
		{"san: db.example.com", "san: [db.example.com]"},
		{"postgresql.work_mem: 8MB, postgresql: {jit: off}", "postgresql: {work_mem: 8MB, jit: 'off'}"},
		{"postgresql: null, postgresql.cron.timezone: UTC", "postgresql: {cron.timezone: UTC}"},
		{"postgresql: {a.b: &v 0.10, a.c: *v, a.d: !!str 007}", "postgresql: {a.b: '0.10', a.c: '0.10', a.d: '007'}"},
		{"firewall: {mode: false, log: No, managers: 10.1.0.0/16}",
			"firewall.mode: off, firewall.log: off, firewall.managers: [10.1.0.0/16]"},
		{"async: False, md5: TRUE, pooler: false", "async: off, md5: on, pooler: off"},
	} {
		var results [2]any
		for i, form := range tc {
			doc := "{clients: 10.0.0.0/8, " + form + "}\n"
			s, errDoc := ParseDocument(cluster.Settings{}, doc)
			f, errFile := ParseClusterFile("cluster.yml", []byte(clusterFile+"settings: "+doc))
			if errDoc != nil || errFile != nil {
				t.Errorf("%s: %v, %v", form, errDoc, errFile)
			}
			results[i] = []any{s, f}
		}
		if !sameJSON(results[0], results[1]) {
			t.Errorf("%s: got %v, want %v", tc[0], results[0], results[1])
		}
	}
	s, err := ParseDocument(cluster.Settings{}, oneClient+
		"nodes:\n  n1: &n\n    firewall:\n      mode: false\n    postgresql.a.b: 1.10\n  n2: *n\n  n3:\n    <<: *n\n")
	for _, name := range []string{"n1", "n2", "n3"} {
		if n := s.Nodes[name]; err != nil || n.Firewall.Mode != FirewallOff || n.Postgres["a.b"] != "1.10" {
			t.Errorf("%s: got %+v, %v", name, n, err)
		}
	}
}

func TestAmbiguousSettings(t *testing.T) {
	for _, tc := range [][2]string{
		{"postgresql:\n  search_path: [a, b]", "search_path takes one value, not a YAML sequence"},
		{"postgresql:\n  search_path:\n    - a\n    - b", "search_path takes one value"},
		{"postgresql:\n  cron:\n    timezone: UTC", "cron takes one value, not a YAML mapping"},
		{"postgresql:\n  a.b: !include other.yml", "a.b takes one value"},
		{"san: [[a, b]]", "an item of san takes one value"},
		{"postgresql:\n  DateStyle: ISO\n  datestyle: SQL", `"datestyle" is already set as "DateStyle"`},
		{"postgresql.jit: on\npostgresql:\n  jit: off", "already set"},
		{"firewall.log: on\nfirewall:\n  log: off", "duplicate key"},
		{"firewall:\n  mod: off", "firewall.mod"},
		{"5432: open", "5432"},
		{"pooler: true", "transaction or session"},
	} {
		_, errDoc := ParseDocument(cluster.Settings{}, oneClient+tc[0])
		_, errFile := ParseClusterFile("cluster.yml", []byte(clusterFile+strings.ReplaceAll("settings:\n"+tc[0], "\n", "\n  ")))
		for _, err := range []error{errDoc, errFile} {
			if err == nil || !strings.Contains(err.Error(), tc[1]) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%q: got %v, want one line with %q", tc[0], err, tc[1])
			}
		}
	}
}

func TestEquivalentNodeFiles(t *testing.T) {
	for _, tc := range [][2]string{
		{"postgres.memory: 4GB\npostgres:\n  data_dir: /data", "postgres: {memory: 4GB, data_dir: /data}"},
		{"firewall.mode: false\nsandbox.children: True", "firewall: {mode: 'off'}\nsandbox: {children: 'on'}"},
		{"ports.api: 9000\npostgres.environment.A: True", "ports: {api: 9000}\npostgres: {environment: {A: 'True'}}"},
		// The released version starts with the following files.
		{"postgres: {environment: {a: &v x, A: *v, B: null, C: !!int 5}}", "postgres: {environment: {a: x, A: x, B: '', C: '5'}}"},
		{"ports: {6000: postgres}", ""},
	} {
		got, errGot := Parse("pgha.yml", []byte(validConfig+tc[0]))
		want, errWant := Parse("pgha.yml", []byte(validConfig+tc[1]))
		if errGot != nil || errWant != nil || !sameJSON(got, want) {
			t.Errorf("%q: got %+v, %v; want %+v, %v", tc[0], got, errGot, want, errWant)
		}
	}
}

func TestScalarsKeepTheirCharacters(t *testing.T) {
	values := []string{"1.10", "007", "0027", "True", ".inf", ".NaN", "+1", "-0", "2026-01-02"}
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		const alphabet = "0001789._exob"
		value := []byte{"01"[random.IntN(2)]}
		for range random.IntN(5) {
			value = append(value, alphabet[random.IntN(len(alphabet))])
		}
		values = append(values, string(value))
	}
	for _, value := range values {
		s, err := ParseDocument(cluster.Settings{}, oneClient+"postgresql.a.b: "+value+" # note\n")
		if err != nil || s.Postgres["a.b"] != value {
			t.Errorf("parameter %s: got %v, %v", value, s.Postgres, err)
		}
		file := fmt.Appendf(nil, "%spostgres:\n  environment: {V: %s}\n", validConfig, value)
		for range 2 { // as typed, then as pgha saves the file
			c, err := Parse("pgha.yml", file)
			if err != nil || c.Postgres.Environment["V"] != value {
				t.Errorf("variable %s: got %v, %v", value, c.Postgres.Environment, err)
			}
			if file, err = yaml.Marshal(c); err != nil {
				t.Fatal(err)
			}
		}
	}
}
