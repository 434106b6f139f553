package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"pgha/tests/kit/testbed"
)

// maxTailLines limits the output of a package that failed outside a test, such as by a timeout.
const maxTailLines = 60

const raceMarker = "WARNING: DATA RACE"

// event is a line of go test -json: see go doc test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// name identifies a test, or the package itself if test is empty.
type name struct{ pkg, test string }

// topLevel returns the top-level test of a subtest.
func (n name) topLevel() name {
	test, _, _ := strings.Cut(n.test, "/")
	return name{n.pkg, test}
}

type timing struct {
	name
	took time.Duration
}

// failure is a failed top-level test, or a package that failed outside of its tests.
type failure struct {
	name
	flaky  bool   // the retry passed
	remark string // the result of the retry, or why there was none
}

// report collects the events of one go test command.
type report struct {
	out, log      io.Writer
	packageOutput map[name]*strings.Builder
	output        map[name]*strings.Builder // of a top-level test with its subtests
	ownOutput     map[name]*strings.Builder // of one test without its subtests
	failed        []name                    // tests and subtests, in the order in which they ended
	failures      []*failure
	skipped       []name
	passed        int  // top-level tests
	matched       bool // at least one test matched -run
	unended       int  // packages that have started and have no result
	tests         []timing
	parents       map[name]bool
	packages      []timing
	cpuTime       map[string]time.Duration // by package, if measured
	etcdCrashes   []name                   // one entry for each crash
}

func newReport(out, log io.Writer) *report {
	return &report{
		out: out, log: log, parents: map[name]bool{}, cpuTime: map[string]time.Duration{},
		packageOutput: map[name]*strings.Builder{}, output: map[name]*strings.Builder{}, ownOutput: map[name]*strings.Builder{},
	}
}

// readEvents reads events until EOF. Other lines are printed unchanged.
func (r *report) readEvents(events io.Reader) error {
	in := bufio.NewReader(events)
	for {
		line, err := in.ReadBytes('\n')
		var e event
		switch {
		case len(line) == 0:
		case json.Unmarshal(line, &e) != nil:
			fmt.Fprintf(r.out, "%s", line)
		default:
			r.handleEvent(e)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the output of go test: %w", err)
		}
	}
}

func appendOutput(to map[name]*strings.Builder, n name, text string) {
	if to[n] == nil {
		to[n] = &strings.Builder{}
	}
	to[n].WriteString(text)
}

func (r *report) handleEvent(e event) {
	n := name{e.Package, e.Test}
	switch e.Action {
	case "start":
		r.unended++
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		fmt.Fprint(r.log, e.Output)
		appendOutput(r.output, n.topLevel(), e.Output)
		appendOutput(r.ownOutput, n, e.Output)
		appendOutput(r.packageOutput, name{pkg: n.pkg}, e.Output)
		if used, ok := parseCPUTime(e.Output); ok {
			r.cpuTime[n.pkg] = used
		}
		if strings.Contains(e.Output, testbed.EtcdCrashNotice) {
			r.etcdCrashes = append(r.etcdCrashes, n)
		}
	case "pass", "fail", "skip":
		took := time.Duration(e.Elapsed * float64(time.Second))
		if e.Test == "" {
			r.unended--
			r.endPackage(n, e.Action, took)
			return
		}
		r.endTest(n, e.Action, took)
	}
}

func (r *report) endTest(n name, action string, took time.Duration) {
	if i := strings.LastIndex(n.test, "/"); i >= 0 {
		r.parents[name{n.pkg, n.test[:i]}] = true
	}
	r.tests = append(r.tests, timing{n, took})
	switch action {
	case "fail":
		r.failed = append(r.failed, n)
	case "skip":
		r.skipped = append(r.skipped, n)
	default:
		delete(r.ownOutput, n)
	}
	if n != n.topLevel() {
		return
	}
	switch action {
	case "fail":
		r.failures = append(r.failures, &failure{name: n})
		fmt.Fprint(r.out, r.output[n])
		return
	case "pass":
		r.passed++
	}
	if took >= time.Second {
		fmt.Fprintf(r.out, "%s  %s %s %s\n", action, n.pkg, n.test, formatSeconds(took))
	}
	delete(r.output, n)
}

func (r *report) endPackage(n name, action string, took time.Duration) {
	if action == "skip" || action == "pass" && strings.Contains(r.ownOutput[n].String(), "no tests to run") {
		return
	}
	r.matched = true
	r.packages = append(r.packages, timing{n, took})
	if reason := falsePassReason(r.packageOutput[n]); action == "pass" && reason != "" {
		appendOutput(r.ownOutput, n, reason+"\n")
		action = "fail"
	}
	if action == "pass" {
		fmt.Fprintf(r.out, "ok  %s  %s\n", n.pkg, formatSeconds(took))
		return
	}
	unfinished := r.unfinished(n.pkg)
	if len(unfinished) > 1 || !slices.ContainsFunc(r.failures, func(f *failure) bool { return f.pkg == n.pkg }) {
		r.failed, r.failures = append(r.failed, n), append(r.failures, &failure{name: n})
		for _, test := range unfinished {
			text := r.output[test].String()
			fmt.Fprint(r.out, tail(text))
			appendOutput(r.ownOutput, n, panicHeader(text))
		}
	}
	fmt.Fprintf(r.out, "FAIL  %s  %s\n", n.pkg, formatSeconds(took))
}

// falsePassReason returns why a package has failed although go test accepts it, or "".
func falsePassReason(output *strings.Builder) string {
	switch {
	case output == nil || !strings.Contains(output.String(), "=== RUN"):
		return "the test binary started no test: check TestMain and GOFLAGS"
	case strings.Contains(output.String(), raceMarker):
		return "a child process reported a data race: see the log"
	}
	return ""
}

// unfinished returns a package's tests that have output but no result, followed by the package itself.
func (r *report) unfinished(pkg string) []name {
	var out []name
	for n := range r.output {
		if n.pkg == pkg && !slices.Contains(r.failed, n) {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b name) int { return -cmp.Compare(a.test, b.test) })
	return out
}

// panicHeader returns the first lines of a panic, which name the tests that timed out.
func panicHeader(text string) string {
	i := strings.Index(text, "panic: ")
	if i < 0 {
		return ""
	}
	lines := strings.SplitAfterN(text[i:], "\n", messageHeadLines+1)
	return strings.Join(lines[:min(messageHeadLines, len(lines))], "")
}

func tail(text string) string {
	lines := strings.SplitAfter(text, "\n")
	return strings.Join(lines[max(0, len(lines)-maxTailLines-1):], "")
}
