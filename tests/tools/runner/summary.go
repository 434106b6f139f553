package main

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	maxSlowTests = 10
	// The summary repeats a failed test's first messages, and of each the first and last lines:
	// an error begins with its cause, and a quoted log ends with it.
	maxMessages, messageHeadLines, messageTailLines = 12, 4, 10
)

// printSummary prints times, etcd crashes, skips, flaky tests and failures, and returns the number of failures.
func printSummary(out io.Writer, reports []*report, idle string) (failed int) {
	printPackageTimes(out, reports, idle)
	printSlowestTests(out, reports)
	printEtcdCrashes(out, reports)
	passed, skipped := 0, 0
	for _, r := range reports {
		passed, skipped = passed+r.passed, skipped+len(r.skipped)
		for _, n := range r.skipped {
			fmt.Fprintf(out, "SKIPPED  %s %s\n%s", n.pkg, n.test, abridge(r.ownOutput[n].String()))
		}
		for _, f := range r.failures {
			if f.flaky {
				passed++
				r.printFailure("FLAKY", f)
			} else {
				failed++
				r.printFailure("FAILED", f)
			}
		}
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", passed, failed, skipped)
	return failed
}

// printPackageTimes sorts by CPU time, because the processors limit a run: a package that waits leaves them to the others.
func printPackageTimes(out io.Writer, reports []*report, idle string) {
	type row struct {
		timing
		cpu time.Duration
	}
	var rows []row
	var total time.Duration
	for _, r := range reports {
		for _, p := range r.packages {
			rows = append(rows, row{p, r.cpuTime[p.pkg]})
			total += r.cpuTime[p.pkg]
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Or(cmp.Compare(b.cpu, a.cpu), cmp.Compare(b.took, a.took)) })
	fmt.Fprintf(out, "\nCPU time and elapsed time of each package (%s):\n", idle)
	for _, p := range rows {
		if max(p.cpu, p.took) >= time.Second {
			fmt.Fprintf(out, "%9s %9s  %s\n", formatCPUTime(p.cpu), formatSeconds(p.took), p.pkg)
		}
	}
	fmt.Fprintf(out, "%9s %9s  all packages, without compiling and linking\n", formatCPUTime(total), "")
}

func formatCPUTime(d time.Duration) string {
	if d == 0 {
		return "unknown"
	}
	return formatSeconds(d)
}

func printSlowestTests(out io.Writer, reports []*report) {
	var leaves []timing
	for _, r := range reports {
		leaves = append(leaves, slices.DeleteFunc(slices.Clone(r.tests), func(t timing) bool { return r.parents[t.name] })...)
	}
	slices.SortStableFunc(leaves, func(a, b timing) int { return cmp.Compare(b.took, a.took) })
	fmt.Fprintln(out, "Slowest tests:")
	for _, t := range leaves[:min(maxSlowTests, len(leaves))] {
		fmt.Fprintf(out, "%9s  %s %s\n", formatSeconds(t.took), t.pkg, t.test)
	}
}

// printEtcdCrashes lists the tests in which the test bed restarted a daemon. Such a test may pass, so no other line shows the crash.
func printEtcdCrashes(out io.Writer, reports []*report) {
	var crashes []name
	for _, r := range reports {
		crashes = append(crashes, r.etcdCrashes...)
	}
	fmt.Fprintf(out, "Daemons restarted after the known etcd crash: %d\n", len(crashes))
	for _, n := range crashes {
		fmt.Fprintf(out, "  %s %s\n", n.pkg, n.test)
	}
}

// printFailure prints the shortened output of a top-level test and of its failed subtests.
func (r *report) printFailure(verdict string, f *failure) {
	fmt.Fprintln(r.out, strings.TrimSpace(fmt.Sprintf("%s  %s %s  %s", verdict, f.pkg, f.test, f.remark)))
	for _, n := range r.failed {
		if n.topLevel() == f.name && r.ownOutput[n] != nil {
			fmt.Fprintf(r.out, "  %s %s\n%s", n.pkg, n.test, abridge(r.ownOutput[n].String()))
		}
	}
}

// messagePrefix matches the start of a t.Log or t.Error message.
var messagePrefix = regexp.MustCompile(`^ +[\w.-]+\.go:\d+: `)

// abridge shortens a failed test's output to the heads and tails of its first messages.
func abridge(output string) string {
	var all [][]string
	for text := range strings.Lines(output) {
		if strings.HasPrefix(text, "=== ") || strings.HasPrefix(text, "--- ") {
			continue
		}
		if messagePrefix.MatchString(text) || len(all) == 0 {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], text)
	}
	var out strings.Builder
	for i, lines := range all {
		if i == maxMessages {
			out.WriteString("    …\n")
			break
		}
		if cut := len(lines) - messageTailLines; cut > messageHeadLines {
			lines = slices.Concat(lines[:messageHeadLines], []string{"        …\n"}, lines[cut:])
		}
		out.WriteString(strings.Join(lines, ""))
	}
	return out.String()
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
