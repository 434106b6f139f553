package main

import (
	"strings"
	"testing"
)

func TestRateTable(t *testing.T) {
	var r results
	for figure, rate := range map[string]float64{
		figureBackup: 100, figurePlainBackup: 200, figurePgBackRest: 125, figureRestore: 50, figurePlainRestore: 150,
		figureCompression: 4, figureBackup + cpuSuffix: 12,
	} {
		r.Costs = append(r.Costs, Cost{System: "pgha", Metric: figure, Subject: ratesRow, Value: rate})
	}
	for _, want := range []string{
		"| 1 | 100 MB/s | `pg_basebackup` | 200 MB/s | 2.00 | – |", "| 3.00 | – |",
		"pgBackRest | 125 MB/s | 1.25 | at most 1.15: **missed** |", "4.0 times the size", "12.0 s of CPU time",
	} {
		if got := r.rateTable(); !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:%s", want, got)
		}
	}
}
