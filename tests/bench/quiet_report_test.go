package main

import (
	"strings"
	"testing"
)

func TestQuietGoals(t *testing.T) {
	var r results
	if err := r.checkQuietGoals(); err != nil {
		t.Errorf("without measurements: %v", err)
	}
	for system, percent := range map[string]float64{"pgha": 3, pooledSystem: 6, baselineSystem: 10} {
		r.Costs = append(r.Costs, Cost{System: system, Metric: costHostCPU, Subject: onPrimary, Value: percent})
	}
	for _, want := range []string{"| 3.00 | 6.00 | 10.0 | – |", "| 0.30 | at most 0.40 |", "| 2.00 | at most 1.15: **missed** |"} {
		if text := r.quietSection(); !strings.Contains(text, want) {
			t.Errorf("the section lacks %q:%s", want, text)
		}
	}
	if err := r.checkQuietGoals(); err == nil || !strings.Contains(err.Error(), "pooler") {
		t.Errorf("a pooler that doubles the CPU time gives the error %v", err)
	}
}
