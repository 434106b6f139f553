package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"pgha/tests/kit/must"
)

func sampleCatalog(t *testing.T) catalog {
	t.Helper()
	module := fstest.MapFS{}
	for file, source := range map[string]string{
		"internal/daemon/a_test.go":            "package p\nfunc TestMain() {}\nfunc TestUnit() {}",
		"internal/daemon/b_test.go":            "//go:build full\n\npackage p\nfunc TestSlow() {}",
		"internal/daemon/testdata/a_test.go":   "package p\nfunc TestSample() {}",
		"internal/ops/restore/check/a_test.go": "package p\nfunc TestPlan() {}",
		"internal/ops/restore/check/b_test.go": "//go:build integration || full\n\npackage p\nfunc TestRestore() {}",
		"tests/suites/bootstrap/a_test.go":     "//go:build integration || full\n\npackage p\nfunc TestShort() {}",
		"tests/suites/bootstrap/b_test.go":     "//go:build full\n\npackage p\nfunc TestThree() {}",
		"tests/suites/bootstrap/c_test.go":     "//go:build full && extended\n\npackage p\nfunc TestRare() {}",
		"tests/suites/operations/a_test.go":    "//go:build full\n\npackage p\nfunc TestConfig() {}",
	} {
		module[file] = &fstest.MapFile{Data: []byte(source)}
	}
	all, err := readCatalog(module)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestPlanSelectsTests(t *testing.T) {
	const (
		bootstrap  = "pgha/tests/suites/bootstrap"
		operations = "pgha/tests/suites/operations"
		check      = "pgha/internal/ops/restore/check"
		race       = "nice -n 5 env CGO_ENABLED=1 -p 2 -tags full -race -- pgha/internal/daemon " + check
	)
	for _, c := range []struct {
		request request
		want    []string
	}{
		{request{tier: "test"}, []string{"-p 2 -tags integration -- " + bootstrap, "-p 2 -- pgha/internal/daemon", "-p 1 -- " + check}},
		{request{tier: "slow"}, []string{"-p 2 -tags integration -run ^(TestRestore)$ -- " + check}},
		{request{tier: "full"}, []string{"-p 3 -tags full -run ^(TestThree|TestConfig)$ -- " + operations + " " + bootstrap, race}},
		{request{tier: "full", only: "operations"}, []string{"-p 3 -tags full -- " + operations}},
		{request{tier: "full", except: "operations bootstrap"}, []string{race}},
		{request{tier: "scenarios"}, []string{"-p 3 -tags full,extended -run ^(TestRare)$ -- " + bootstrap}},
		{request{scenario: "TestThree/witness_lost"}, []string{"-p 1 -tags full -run ^TestThree$/^witness_lost$ -- " + bootstrap}},
	} {
		c.request.lanes = 3
		jobs, err := c.request.plan(sampleCatalog(t))
		var got []string
		for _, j := range jobs {
			got = append(got, j.String())
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q (%v), want %q", c.request, got, err, c.want)
		}
	}
}

func TestPlanRefusesEmptySelection(t *testing.T) {
	for want, r := range map[string]request{
		"unknown tier":                         {tier: "fast"},
		"its suites are: operations bootstrap": {tier: "full", only: "e3e"},
		"no test of the tier":                  {tier: "full", only: "bootstrap", except: "bootstrap"},
		"no test is named":                     {scenario: "TestSample"},
	} {
		if _, err := r.plan(sampleCatalog(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", r, err, want)
		}
	}
	if l, err := levelOf("//go:build unknown"); err == nil {
		t.Errorf("an unknown build tag has the level %s", l)
	}
}

// A renamed test would otherwise leave its tier unnoticed.
func TestTiersNameExistingTests(t *testing.T) {
	all, err := readCatalog(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	listed := slices.Concat(slowPackages, sequentialPackages, simulatingPackages, aloneTests, kernelTests, debian12Tests, faultTests,
		poolerTests)
	for _, suite := range longestSuites {
		listed = append(listed, suitesDir+suite)
	}
	for _, entry := range listed {
		if len(all.only(entry)) == 0 {
			t.Errorf("tiers.go lists %s, which is neither a test nor a directory with tests", entry)
		}
	}
}

func TestUpgradeFromReleaseIsNeverRetried(t *testing.T) {
	all, err := readCatalog(os.DirFS("../../.."))
	must.Succeed(t, err)
	released := all.only("TestReleased")
	if len(released) == 0 {
		t.Fatal("TestReleased does not exist")
	}
	for tier, groups := range tiers(released, 1) {
		for _, g := range groups {
			if len(g.tests) > 0 && g.job(nil, "").retry {
				t.Errorf("the tier %s retries it", tier)
			}
		}
	}
}
