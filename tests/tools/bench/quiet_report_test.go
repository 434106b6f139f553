package main

import (
	"strings"
	"testing"
)

func TestQuietGoals(t *testing.T) {
	var r results
	for system, percent := range map[string]float64{"pgha": 3, pooledSystem: 6, tunedSystem: 10} {
		r.Costs = append(r.Costs, Cost{System: system, Metric: costHostCPU, Subject: onPrimary, Value: percent})
	}
	for _, want := range []string{"| 3.00 | 6.00 | – | 10.0 |", "| 0.30 | at most 1.10 |", "| 2.00 | at most 1.15: **missed** |"} {
		if text := r.quietSection(); !strings.Contains(text, want) {
			t.Errorf("the section lacks %q:%s", want, text)
		}
	}
}
