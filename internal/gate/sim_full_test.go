//go:build full && !race

package gate

import (
	"os"
	"strconv"
	"testing"
)

// How many schedules a run plays, and after how many a rule counts as not missed.
const simSchedules, mutationSchedules = 50_000, 40_000

// number reads a number from the environment.
func number(t *testing.T, name string, otherwise int) int {
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		t.Fatalf("%s=%s is not a number", name, s)
	}
	return n
}

// TestSimulation plays schedules of a cluster with faults in virtual time.
// PGHA_SCHEDULES sets their number, PGHA_FIRST the first seed; PGHA_SEED plays
// one and shows all of it.
func TestSimulation(t *testing.T) {
	if seed := number(t, "PGHA_SEED", -1); seed >= 0 {
		w := newWorld(uint64(seed), guards(number(t, "PGHA_OFF", 0)), true).play()
		t.Logf("%s\n%+v", w.trace(0), w.counts)
		if w.bad != "" {
			reportBroken(t, failure{w.seed, w.bad}, "")
		}
		return
	}
	simulate(t, uint64(number(t, "PGHA_FIRST", 1)), number(t, "PGHA_SCHEDULES", simSchedules))
}
