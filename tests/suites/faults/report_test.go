//go:build full

package faults

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"pgha/internal/base/host"
)

const reportPage = "../../../docs/design/FAULTS.md"

// report collects the results for reportPage, by the name of the fault.
type report map[string]reportRow

type reportRow struct{ runs, failed, failovers int }

func (r report) add(f fault, res trialResult, failed bool) {
	row := r[f.name]
	row.runs++
	if failed {
		row.failed++
	} else if res.failedOver {
		row.failovers++
	}
	r[f.name] = row
}

const reportHeader = `# Faults

This page lists every fault that the tests inject, with its guarantee and its latest series of runs. ` + "`make soak`" + ` generates it. The
[benchmarks](BENCHMARKS.md) measure the downtime, and the [failure scenarios](../reference/failures.md) describe the effect on clients.

The cluster has two data nodes and a witness on one machine, with synchronous replication and the bypass. Clients write through port 5432 of
both data nodes, and directly to both servers. **Every fault has these guarantees:**

* No acknowledged write is lost, and two primaries never acknowledge writes at once (split-brain).
* The old primary's port is closed when the new primary acknowledges its first write.
* Reads and writes of the test's registers are linearizable.
* Writes resume, and the cluster becomes healthy once the fault has ended.

The column "guarantee" adds whether the primary must change (*failover*), must stay (*no failover*), or may do *either*.
A host that loses power also loses its unsynced writes. A single run shows that pgha can handle a fault, but says little about rare races.

The faults named "site-" add a remote node in a [second site](../guides/second-site.md), with a round trip of 80 ms. An interrupted move is
repeated, and each run includes the move back. A forced move may lose the writes after the time that it announces, so its registers are not
checked.

| fault | description | guarantee | system | runs | failed | failovers |
|---|---|---|---|--:|--:|--:|
`

// rowStart returns the cells of a fault's row that do not depend on its runs.
func rowStart(f fault) string {
	return fmt.Sprintf("| %s | %s | %s |", f.name, f.description, f.expect)
}

// render returns the page. A fault that did not run keeps its row of the former page, so that a soak can run in parts.
func (r report) render(list []fault, system, formerPage string) string {
	var b strings.Builder
	b.WriteString(reportHeader)
	for _, f := range list {
		if row, ran := r[f.name]; ran {
			fmt.Fprintf(&b, "%s %s | %d | %d | %d |\n", rowStart(f), system, row.runs, row.failed, row.failovers)
			continue
		}
		for line := range strings.Lines(formerPage) {
			if strings.HasPrefix(line, rowStart(f)) {
				b.WriteString(line)
			}
		}
	}
	if start := strings.Index(formerPage, "\n## "); start >= 0 { // the sections after the table are not generated
		b.WriteString(formerPage[start:])
	}
	return b.String()
}

// write updates the page at path.
func (r report) write(path string) error {
	former, err := os.ReadFile(path)
	if err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("read report: %w", err)
	}
	page := r.render(slices.Concat(faults, siteFaults), host.LocalSystem().ShortName(), string(former))
	if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

func TestReportRendersRows(t *testing.T) {
	a := fault{name: "a", description: "A happens", expect: expectFailover}
	b := fault{name: "b", description: "B happens", expect: expectEither}
	removed := fault{name: "c", description: "C happens", expect: expectEither}
	first, second := report{}, report{}
	for _, f := range []fault{a, b, removed} {
		first.add(f, trialResult{}, false)
	}
	for range 3 {
		second.add(a, trialResult{failedOver: true}, false)
	}
	second.add(a, trialResult{}, true)
	page := first.render([]fault{a, b, removed}, "Debian 12", "")
	page = second.render([]fault{a, b}, "Debian 13", page)
	want := "| a | A happens | failover | Debian 13 | 4 | 1 | 3 |\n| b | B happens | either | Debian 12 | 1 | 0 | 0 |\n"
	if got := strings.TrimPrefix(page, reportHeader); got != want {
		t.Errorf("the rows are\n%s\nwant\n%s", got, want)
	}
}

func TestReportListsEveryFault(t *testing.T) {
	page, err := os.ReadFile(reportPage)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range slices.Concat(faults, siteFaults) {
		if !strings.Contains(string(page), rowStart(f)) {
			t.Errorf("%s lacks the fault %s, or describes it differently: run make soak ROUNDS=1", reportPage, f.name)
		}
	}
}
