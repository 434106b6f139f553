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

func (r *report) add(f fault, res trialResult, failed bool) {
	if r.rows == nil {
		r.rows = map[string]*reportRow{}
	}
	row := r.rows[f.name]
	if row == nil {
		row = &reportRow{fault: f}
		r.rows[f.name] = row
		r.order = append(r.order, f.name)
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

This page lists the results of fault injection tests. ` + "`make soak`" + ` generates it, by default from 20 runs of each fault.
The column "runs" gives the number of runs behind each row. Faults that were added after the measurement have no row yet.

The cluster has two data nodes and a witness on one machine, with synchronous replication. Clients write to both nodes, through HAProxy
and directly. A run fails if an acknowledged write is lost, two primaries acknowledge writes (split-brain), reads and writes of the test's
registers are not linearizable, or the old primary's port is still open when the new primary acknowledges its first write.

The faults named "site-" add a remote node in a [second site](second-site.md), with a round trip of 80 ms. An interrupted move is repeated,
and each run includes the move back. A forced move may lose the writes after the time that it announces, so its registers are not checked.

Downtime is the longest interval without an acknowledged write, until the cluster is healthy again. **A figure without a range comes from
a single run.** Other figures are medians. See the [benchmarks](BENCHMARKS.md) for repeated measurements, and
[failure scenarios](failures.md) for the effect on clients.

| fault | description | runs | failed | failovers | downtime |
|---|---|--:|--:|--:|--:|
`

func (r *report) render() string {
	var b strings.Builder
	b.WriteString(reportHeader)
	for _, name := range r.order {
		row := r.rows[name]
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
func (r *report) write() error {
	path := cmp.Or(os.Getenv("PGHA_FAULTS_REPORT"), "../../docs/FAULTS.md")
	if err := os.WriteFile(path, []byte(r.render()), 0o644); err != nil {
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
