package main

import (
	"strings"
	"testing"
	"time"
)

func TestPathGoals(t *testing.T) {
	var r results
	second := func(n int) sliceTotals {
		return sliceTotals{transactions: n, elapsed: time.Second, cpu: 2 * time.Second}
	}
	route := pathRoutes[0]
	for i, transactions := range []int{800, 960} {
		costs := pathCosts(route.subject(route.loads[i]), second(transactions), second(1000), second(1010))
		r.Costs = append(r.Costs, options{}.label("pgha", costs)...)
	}
	for _, want := range []string{"| 0.80 | 0.95: **missed** | 1.01 | 1000/s | 2500 / 2000 µs |", "| 0.96 | 0.93 |"} {
		if text := r.pathSection(); !strings.Contains(text, want) {
			t.Errorf("the section lacks %q:%s", want, text)
		}
	}
}

func TestCountTransactions(t *testing.T) {
	start, end := time.UnixMilli(10_500), time.UnixMilli(11_500)
	const log = "0 1 90 0 10 499999\n0 2 90 0 10 500001\n1 1 90 0 11 9\n1 2 90 0 11 500001\n"
	if n, err := countTransactions(log, start, end); n != 2 || err != nil {
		t.Errorf("got %d, %v; want 2", n, err)
	}
	if _, err := countTransactions("0 1 failed 0 11 0\n", start, end); err == nil {
		t.Error("a failed transaction is accepted")
	}
}
