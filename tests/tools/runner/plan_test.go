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
		"internal/daemon/a_test.go":          "package p\nfunc TestMain() {}\nfunc TestUnit() {}",
		"internal/daemon/b_test.go":          "//go:build full\n\npackage p\nfunc TestSlow() {}",
		"internal/daemon/testdata/a_test.go": "package p\nfunc TestSample() {}",
		"tests/suites/bootstrap/a_test.go":   "//go:build integration || full\n\npackage p\nfunc TestShort() {}",
		"tests/suites/bootstrap/b_test.go":   "//go:build full\n\npackage p\nfunc TestThree() {}",
		"tests/suites/bootstrap/c_test.go":   "//go:build full && extended\n\npackage p\nfunc TestRare() {}",
		"tests/suites/operations/a_test.go":  "//go:build full\n\npackage p\nfunc TestConfig() {}",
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
	const race = "nice -n 5 env CGO_ENABLED=1 -p 2 -tags full -race -- pgha/internal/daemon"
	for _, c := range []struct {
		request request
		want    []string
	}{
		{request{tier: "test"}, []string{"-p 2 -tags integration -- pgha/tests/suites/bootstrap", "-p 2 -tags integration -- pgha/internal/daemon"}},
		{request{tier: "full"}, []string{"-p 3 -tags full -run ^(TestThree|TestConfig)$ -- pgha/tests/suites/operations pgha/tests/suites/bootstrap", race}},
		{request{tier: "full", only: "operations"}, []string{"-p 3 -tags full -- pgha/tests/suites/operations"}},
		{request{tier: "full", except: "operations bootstrap"}, []string{race}},
		{request{tier: "scenarios"}, []string{"-p 3 -tags full,extended -run ^(TestRare)$ -- pgha/tests/suites/bootstrap"}},
		{request{scenario: "TestThree/witness_lost"}, []string{"-p 1 -tags full -run ^TestThree$/^witness_lost$ -- pgha/tests/suites/bootstrap"}},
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
		"unknown tier":                   {tier: "fast"},
		"its suites are: operations bootstrap": {tier: "full", only: "e3e"},
		"no test of the tier":            {tier: "full", only: "bootstrap", except: "bootstrap"},
		"no test is named":               {scenario: "TestSample"},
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
	listed := slices.Concat(clusterSuites, sequentialPackages, simulatingPackages, aloneTests, kernelTests, debian12Tests, faultTests,
		poolerTests)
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
