//go:build integration || full

package deps

import (
	"go/ast"
	"go/build"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testFunction is a top-level test in the module.
type testFunction struct {
	file sourceFile
	name string
}

func (f testFunction) pkg() string { return module + f.file.dir() }

// selection is one go test command of a make target.
type selection struct {
	tags     []string
	run      *regexp.Regexp
	packages []string
}

func (s selection) selects(f testFunction) bool {
	if !slices.Contains(s.packages, f.pkg()) || !s.run.MatchString(f.name) {
		return false
	}
	context := build.Default
	context.BuildTags = s.tags
	built, err := context.MatchFile(path.Join(root, f.file.dir()), path.Base(f.file.path)) // also applies suffixes such as _darwin
	return built && err == nil
}

func (s selection) detectsRaces() bool { return slices.Contains(s.tags, "race") }

// TestEveryTestRunsOnce compares the tests in the source with the commands that make runs. A test that no target selects would
// pass unnoticed, and one that runs twice wastes the time of CI. Only the race detector and other systems repeat a test.
func TestEveryTestRunsOnce(t *testing.T) {
	selections := dryRun(t, "test", "test-slow", "test-full", "extended-scenarios", "extended-alone", "extended-kernels")
	withoutRace := slices.DeleteFunc(slices.Clone(selections), selection.detectsRaces)
	onDebian12 := dryRun(t, "extended-oldest")
	for _, f := range testFunctions(t) {
		runs, plainRuns := countSelections(selections, f), countSelections(withoutRace, f)
		switch {
		case runs == 0 && countSelections(onDebian12, f) == 0:
			t.Errorf("no make target selects %s in %s: give its file a build constraint exactly as in CONTRIBUTING.md", f.name, f.pkg())
		case plainRuns > 1 || runs-plainRuns > 1:
			t.Errorf("%s in %s runs %d times: rename it if a test of a higher tier has the same name", f.name, f.pkg(), runs)
		}
	}
}

// TestCISelectsEssentialTests keeps the tests that CI must always run from moving to make test-extended.
func TestCISelectsEssentialTests(t *testing.T) {
	script, err := os.ReadFile(root + "/.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	var targets []string
	for _, match := range regexp.MustCompile(`(?m)^time make (test\S*)( SYSTEM=trixie)?$`).FindAllSubmatch(script, -1) {
		targets = append(targets, string(match[1]))
	}
	inCI, inFull, inExtended := dryRun(t, targets...), dryRun(t, "test-full"), dryRun(t, "test-extended")
	essential := []string{"TestReleased", "TestMajorUpgrade", "TestQuickStart"}
	for _, f := range testFunctions(t) {
		switch {
		case countSelections(inCI, f) > 0:
			essential = slices.DeleteFunc(essential, func(name string) bool { return name == f.name })
		case countSelections(inFull, f)+countSelections(inExtended, f) == 0:
			t.Errorf("neither .ci/run, make test-full nor make test-extended selects %s in %s", f.name, f.pkg())
		}
	}
	if len(essential) > 0 {
		t.Errorf(".ci/run does not run %v", essential)
	}
	detectsRaces := func(s selection) bool {
		return s.detectsRaces() && slices.Contains(s.packages, module+"internal/daemon")
	}
	if !slices.ContainsFunc(inFull, detectsRaces) {
		t.Error("make test-full does not test the daemon's package with the race detector")
	}
}

// TestWorkflowRunsEachSuiteOnce compares the jobs of the workflow's matrix with the targets that they divide among themselves.
func TestWorkflowRunsEachSuiteOnce(t *testing.T) {
	workflow, err := os.ReadFile(root + "/.github/workflows/push.yml")
	if err != nil {
		t.Fatal(err)
	}
	var inMatrix []selection
	for _, job := range regexp.MustCompile(`(?m)^ +- (.+)$`).FindAllSubmatch(workflow, -1) {
		inMatrix = append(inMatrix, dryRun(t, string(job[1]))...)
	}
	undivided := dryRun(t, "test", "test-slow", "test-full")
	for _, f := range testFunctions(t) {
		if got, want := countSelections(inMatrix, f), countSelections(undivided, f); got != want {
			t.Errorf("the workflow runs %s in %s %d times, want %d", f.name, f.pkg(), got, want)
		}
	}
}

func countSelections(selections []selection, f testFunction) (n int) {
	for _, s := range selections {
		if s.selects(f) {
			n++
		}
	}
	return n
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// testFunctions returns the tests of all files, whatever their build constraints.
func testFunctions(t *testing.T) (all []testFunction) {
	t.Helper()
	for _, f := range moduleFiles(t) {
		if !strings.HasSuffix(f.path, "_test.go") {
			continue
		}
		for _, decl := range f.ast.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if ok && fn.Recv == nil && fn.Name.Name != "TestMain" && testName.MatchString(fn.Name.Name) {
				all = append(all, testFunction{f, fn.Name.Name})
			}
		}
	}
	return all
}

// jobsByArguments caches the runner's output, because the runner parses all tests at each start.
var jobsByArguments = map[string]string{}

// dryRun returns the jobs that tests/tools/runner would start for the targets. The shell splits them, so they may include variables.
func dryRun(t *testing.T, targets ...string) (all []selection) {
	t.Helper()
	recipes := runInRoot(t, "sh", "-c", "make --dry-run ONLY= EXCEPT= "+strings.Join(targets, " "))
	for line := range strings.Lines(recipes) {
		arguments, ok := strings.CutPrefix(line, "bin/runner ")
		if !ok {
			continue
		}
		if jobsByArguments[arguments] == "" {
			jobsByArguments[arguments] = runInRoot(t, "sh", "-c", "go run -buildvcs=false ./tests/tools/runner -n "+arguments)
		}
		for job := range strings.Lines(jobsByArguments[arguments]) {
			all = append(all, parseSelection(t, job))
		}
	}
	return all
}

func runInRoot(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "MAKEFLAGS=") // the options of the make that runs this test
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", cmd, err, &stderr)
	}
	return string(out)
}

func parseSelection(t *testing.T, job string) selection {
	t.Helper()
	command, packages, _ := strings.Cut(job, " -- ")
	s := selection{run: regexp.MustCompile(""), packages: strings.Fields(packages)}
	words := strings.Fields(command)
	for i, word := range words {
		switch word {
		case "-race":
			s.tags = append(s.tags, "race")
		case "-tags":
			s.tags = append(s.tags, strings.Split(words[i+1], ",")...)
		case "-run":
			s.run = regexp.MustCompile(words[i+1])
		case "-skip", "-short":
			t.Fatalf("this test cannot tell which tests %s omits: %s", word, job)
		}
	}
	return s
}
