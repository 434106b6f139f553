package advice

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
)

func TestCopyIsOfferedOnlyForFaultOfData(t *testing.T) {
	for failure, want := range map[string]bool{
		"could not locate a valid checkpoint record":                                 true,
		"requested timeline 3 is not a child of this server's history":               true,
		`could not open file "global/1262": No such file or directory`:               true,
		`could not open directory "pg_notify": No such file or directory`:            true,
		`index "pg_authid_oid_index" contains unexpected zero page at block 0`:       true,
		`could not write to file "pg_wal/xlogtemp.7": No space left on device`:       false,
		`could not open log file "/var/log/postgresql-Sat.log": Permission denied`:   false,
		"postgres: error while loading shared libraries: libxml2.so.2: no such file": false,
		"an unknown error": false,
	} {
		f := healthyFacts()
		f.Members[1].Postgres, f.Members[1].StartFailure = "", failure
		if steps := Decide(f); steps[0].Action != api.StepRepairHost || strings.Contains(steps.String(), "pgha reinit") != want {
			t.Errorf("%s: %s", failure, steps)
		}
	}
}

func TestRepairOfHostReplacesRestore(t *testing.T) {
	for failure, want := range map[string]bool{"cannot create its shared memory": false, "invalid checkpoint record": true} {
		f := healthyFacts()
		f.Primary, f.FailoverBlocker = "", "no replica runs"
		for i := range 2 {
			f.Members[i].Postgres, f.Members[i].StartFailure, f.Members[i].StartCommand = "", failure, "chmod"
		}
		steps := Decide(f)
		if steps[0].Command != "chmod" || slices.ContainsFunc(steps, func(s api.NextStep) bool { return s.Loses != "" }) != want {
			t.Errorf("%s: %s", failure, steps)
		}
	}
}
