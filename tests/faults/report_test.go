//go:build full

package faults

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// report collects the results for docs/FAULTS.md.
type report struct {
	order []string
	rows  map[string]*reportRow
}

type reportRow struct {
	fault                      fault
	runs, failed               int
	failovers, withoutFailover int
	gaps                       []time.Duration
}

func (p *report) add(f fault, res trialResult, failed bool) {
	if p.rows == nil {
		p.rows = map[string]*reportRow{}
	}
	row := p.rows[f.name]
	if row == nil {
		row = &reportRow{fault: f}
		p.rows[f.name] = row
		p.order = append(p.order, f.name)
	}
	row.runs++
	switch {
	case failed:
		row.failed++
		return
	case res.failedOver:
		row.failovers++
	default:
		row.withoutFailover++
	}
	row.gaps = append(row.gaps, res.gap)
}

const reportHeader = `# Faults

Written by ` + "`make soak`" + `: every fault that the tests know, done to two data nodes and a witness on one machine, with synchronous
replication, while clients write through HAProxy on both nodes and straight to both PostgreSQLs. A run has failed if a confirmed write was
lost, two primaries confirmed writes, the registers were not linearizable, or the old primary's port was open when the new one confirmed its
first write.

The last column is the longest time without a confirmed write, until the cluster was whole again: the median, and of several runs the range.
[What a failure does](failures.md) says what clients see.

| fault | what happens | runs | failed | failovers | no write for |
|---|---|--:|--:|--:|--:|
`

func (p *report) render() string {
	var b strings.Builder
	b.WriteString(reportHeader)
	for _, name := range p.order {
		row := p.rows[name]
		gap := "–"
		if gaps := slices.Sorted(slices.Values(row.gaps)); len(gaps) > 0 {
			gap = fmt.Sprintf("%.2f s", gaps[len(gaps)/2].Seconds())
			if len(gaps) > 1 {
				gap += fmt.Sprintf(" (%.2f–%.2f)", gaps[0].Seconds(), gaps[len(gaps)-1].Seconds())
			}
		}
		fmt.Fprintf(&b, "| %s | %s | %d | %d | %d | %s |\n", name, row.fault.description, row.runs, row.failed, row.failovers, gap)
	}
	return b.String()
}

// write saves the report to PGHA_FAULTS_REPORT, by default docs/FAULTS.md.
func (p *report) write() error {
	path := cmp.Or(os.Getenv("PGHA_FAULTS_REPORT"), "../../docs/FAULTS.md")
	if err := os.WriteFile(path, []byte(p.render()), 0o644); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

func TestReportRendersRows(t *testing.T) {
	var p report
	a, b := fault{name: "a", description: "A happens"}, fault{name: "b", description: "B happens"}
	for _, gap := range []time.Duration{3 * time.Second, time.Second, 2500 * time.Millisecond} {
		p.add(a, trialResult{gap: gap, failedOver: true}, false)
	}
	p.add(a, trialResult{}, true)
	p.add(b, trialResult{}, true)
	want := "| a | A happens | 4 | 1 | 3 | 2.50 s (1.00–3.00) |\n| b | B happens | 1 | 1 | 0 | – |\n"
	if got := p.render(); !strings.HasSuffix(got, "|\n"+want) {
		t.Errorf("report ends in\n%s\nwant\n%s", got[max(0, len(got)-len(want)-20):], want)
	}
}
