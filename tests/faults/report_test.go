//go:build full

package faults

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

const reportPage = "../../docs/FAULTS.md"

// report collects the results for reportPage.
type report struct {
	order []string
	rows  map[string]*reportRow
}

type reportRow struct {
	fault                   fault
	runs, failed, failovers int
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
	if failed {
		row.failed++
	} else if res.failedOver {
		row.failovers++
	}
}

const reportHeader = `# Faults

This page lists every fault that the tests inject, with its guarantee and its number of runs. ` + "`make soak`" + ` generates it. The
[benchmarks](BENCHMARKS.md) measure the downtime, and the [failure scenarios](failures.md) describe the effect on clients.

The cluster has two data nodes and a witness on one machine, with synchronous replication and the bypass. Clients write through port 5432 of
both data nodes, and directly to both servers. **Every fault has these guarantees:**

* No acknowledged write is lost, and two primaries never acknowledge writes at once (split-brain).
* The old primary's port is closed when the new primary acknowledges its first write.
* Reads and writes of the test's registers are linearizable.
* Writes resume, and the cluster becomes healthy once the fault has ended.

The column "guarantee" adds whether the primary must change (*failover*), must stay (*no failover*), or may do *either*.
A host that loses power also loses its unsynced writes.

The faults named "site-" add a remote node in a [second site](second-site.md), with a round trip of 80 ms. An interrupted move is repeated,
and each run includes the move back. A forced move may lose the writes after the time that it announces, so its registers are not checked.

| fault | description | guarantee | runs | failed | failovers |
|---|---|---|--:|--:|--:|
`

func (r *report) render() string {
	var b strings.Builder
	b.WriteString(reportHeader)
	for _, name := range r.order {
		row := r.rows[name]
		fmt.Fprintf(&b, "| %s | %s | %s | %d | %d | %d |\n",
			name, row.fault.description, row.fault.expect, row.runs, row.failed, row.failovers)
	}
	return b.String()
}

// write saves the report to PGHA_FAULTS_REPORT, by default reportPage.
func (r *report) write() error {
	path := cmp.Or(os.Getenv("PGHA_FAULTS_REPORT"), reportPage)
	if err := os.WriteFile(path, []byte(r.render()), 0o644); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

func TestReportRendersRows(t *testing.T) {
	var p report
	a := fault{name: "a", description: "A happens", expect: expectFailover}
	b := fault{name: "b", description: "B happens", expect: expectEither}
	for range 3 {
		p.add(a, trialResult{failedOver: true}, false)
	}
	p.add(a, trialResult{}, true)
	p.add(b, trialResult{}, false)
	want := "| a | A happens | failover | 4 | 1 | 3 |\n| b | B happens | either | 1 | 0 | 0 |\n"
	if got := p.render(); !strings.HasSuffix(got, "|\n"+want) {
		t.Errorf("report ends in\n%s\nwant\n%s", got[max(0, len(got)-len(want)-20):], want)
	}
}

func TestReportListsEveryFault(t *testing.T) {
	page, err := os.ReadFile(reportPage)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range slices.Concat(faults, siteFaults) {
		if !strings.Contains(string(page), fmt.Sprintf("| %s | %s | %s |", f.name, f.description, f.expect)) {
			t.Errorf("%s lacks the fault %s, or describes it differently: run make soak ROUNDS=1", reportPage, f.name)
		}
	}
}
