package main

import (
	"strings"
	"testing"
)

func TestRateTable(t *testing.T) {
	var r results
	for figure, rate := range map[string]float64{figureBackup: 100, figurePlainBackup: 200, figureRestore: 50, figurePlainRestore: 150} {
		r.Costs = append(r.Costs, Cost{System: "pgha", Metric: figure, Subject: ratesRow, Value: rate})
	}
	for _, want := range []string{"| 1 | 100 MB/s | `pg_basebackup` | 200 MB/s | 2.00 | at most 1.2: **missed** |", "| 3.00 | – |"} {
		if got := r.rateTable(); !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:%s", want, got)
		}
	}
}
