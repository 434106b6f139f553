package main

import (
	"strings"
	"testing"
)

func TestReorderArgs(t *testing.T) {
	for input, want := range map[string]string{
		"pgha switchover n2 --timeout 5m":              "pgha switchover --timeout 5m n2",
		"pgha switchover n2 --timeout=5m --json":       "pgha switchover --timeout=5m --json n2",
		"pgha switchover --at +2h n2":                  "pgha switchover --at +2h n2",
		"pgha maintenance enter n1 --reason x":         "pgha maintenance enter --reason x n1",
		"pgha join TOKEN --witness --yes":              "pgha join --witness --yes TOKEN",
		"pgha config set a=-1 b-=2 --dry-run":          "pgha config set --dry-run a=-1 b-=2",
		"pgha user create app -- --odd":                "pgha user create -- app --odd",
		"pgha join --token-file - --yes":               "pgha join --token-file - --yes",
		"pgha switchover n2 --bogus":                   "pgha switchover --bogus n2",
		"pgha switchover n2 --timeout":                 "pgha switchover --timeout",
		"pgha psql -c SELECT --node n1":                "pgha psql -c SELECT --node n1",
		"pgha user create app --db x --help":           "pgha user create --help",
		"pgha --verbose switchover n2 --json":          "pgha --verbose switchover --json n2",
		"pgha switchover --verbose n2 --json":          "pgha switchover --verbose --json n2",
		"pgha --help":                                  "pgha --help",
		"pgha":                                         "pgha",
		"pgha switchover n --generate-bash-completion": "pgha switchover n --generate-bash-completion",
	} {
		if got := strings.Join(reorderArgs(newApp(), strings.Fields(input)), " "); got != want {
			t.Errorf("%q became %q, want %q", input, got, want)
		}
	}
}

func TestRespellArgs(t *testing.T) {
	for input, want := range map[string]string{
		"pgha switchover db-prod-02":                      "pgha switchover db_prod_02",
		"pgha restart DB-prod-02.example.com --yes":       "pgha restart --yes db_prod_02",
		"pgha --verbose member replace db-2":              "pgha --verbose member replace db_2",
		"pgha cert renew db-1 db-2":                       "pgha cert renew db_1 db_2",
		"pgha doctor --node=db-1.example.com,db-2":        "pgha doctor --node=db_1,db_2",
		"pgha config set --node db-1 memory=1G":           "pgha config set --node db_1 memory=1G",
		"pgha token create --name db-3 --ttl 2d":          "pgha token create --name db_3 --ttl 48h0m0s",
		"pgha switchover 10.0.0.12":                       "pgha switchover 10.0.0.12",
		"pgha member remove db-2":                         "pgha member remove db-2",
		"pgha db create Shop-1 --owner 2d":                "pgha db create --owner 2d Shop-1",
		"pgha notify add mail --name Ops":                 "pgha notify add --name Ops mail",
		"pgha maintenance enter --reason --node=a-b db-1": "pgha maintenance enter --reason --node=a-b db_1",
	} {
		if got := strings.Join(reorderArgs(newApp(), strings.Fields(input)), " "); got != want {
			t.Errorf("%q became %q, want %q", input, got, want)
		}
	}
}
