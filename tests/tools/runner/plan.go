package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// request is the runner's command line.
type request struct {
	tier, scenario string
	only, except   string // directories below tests/suites, separated by spaces
	lanes          int
	command        []string
}

// plan returns the jobs that run the requested tests.
func (r request) plan(all catalog) ([]job, error) {
	if r.tier == "" {
		return r.planScenario(all)
	}
	groups, ok := tiers(all, r.lanes)[r.tier]
	if !ok {
		return nil, fmt.Errorf("unknown tier %q: choose one of %s", r.tier, strings.Join(tierNames(), ", "))
	}
	only, err := suiteDirs(groups, r.only)
	if err != nil {
		return nil, err
	}
	except, err := suiteDirs(groups, r.except)
	if err != nil {
		return nil, err
	}
	var jobs []job
	for _, g := range groups {
		g.tests = g.tests.except(except...)
		if len(only) > 0 {
			g.tests = g.tests.only(only...)
		}
		if len(g.tests) > 0 {
			jobs = append(jobs, g.job(r.command, g.pattern(all)))
		}
	}
	if len(jobs) == 0 {
		return nil, fmt.Errorf("no test of the tier %s is selected", r.tier)
	}
	return jobs, nil
}

// suiteDirs returns the directories of the named suites, which must be part of the groups.
func suiteDirs(groups []group, names string) ([]string, error) {
	var known, dirs []string
	for _, g := range groups {
		for _, dir := range g.tests.dirs() {
			if suite, ok := strings.CutPrefix(dir, suitesDir); ok {
				known = append(known, suite)
			}
		}
	}
	for suite := range strings.FieldsSeq(names) {
		if !slices.Contains(known, suite) {
			return nil, fmt.Errorf("this target has no suite %q; its suites are: %s", suite, strings.Join(known, " "))
		}
		dirs = append(dirs, suitesDir+suite)
	}
	return dirs, nil
}

func (r request) planScenario(all catalog) ([]job, error) {
	tests, err := findScenario(all, r.scenario)
	if err != nil {
		return nil, err
	}
	g := group{log: "scenario", tests: tests, parallel: 1, noRetry: true}
	pattern := "^" + strings.ReplaceAll(r.scenario, "/", "$/^") + "$"
	return []job{g.job(r.command, pattern)}, nil
}

// findScenario returns the top-level tests of a name such as TestThree/witness_lost.
func findScenario(all catalog, scenario string) (catalog, error) {
	topLevel, _, _ := strings.Cut(scenario, "/")
	tests := all.where(func(t test) bool { return t.name == topLevel })
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test is named %q; for example: make scenario NAME=TestThree/witness_lost", topLevel)
	}
	return tests, nil
}

// pattern returns the group's value of -run, or "" if it needs none. Build tags also compile the tests of the lower levels.
func (g group) pattern(all catalog) string {
	compiledLevels := levels[:slices.Index(levels, g.tests.highestLevel())+1]
	compiled := all.only(g.tests.dirs()...).at(compiledLevels...)
	if len(compiled) == len(g.tests) {
		return ""
	}
	return g.tests.pattern()
}

func (g group) job(goTest []string, pattern string) job {
	command := slices.Concat(goTest, []string{"-p", strconv.Itoa(g.parallel)})
	if tags := buildTags[g.tests.highestLevel()]; len(tags) > 0 {
		command = append(command, "-tags", strings.Join(tags, ","))
	}
	if g.race {
		// The race detector uses the time in which the clusters wait.
		command = slices.Concat([]string{"nice", "-n", "5", "env", "CGO_ENABLED=1"}, command, []string{"-race"})
	}
	if pattern != "" {
		command = append(command, "-run", pattern)
	}
	j := job{retry: !g.noRetry, log: "bin/" + g.log + ".log", command: command}
	for _, dir := range g.tests.dirs() {
		j.packages = append(j.packages, "pgha/"+dir)
	}
	return j
}
