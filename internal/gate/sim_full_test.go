//go:build full && !race

package gate

import (
	"os"
	"strconv"
	"testing"
)

// The number of schedules in a full run, and the number after which a mutation counts as undetected.
const simSchedules, mutationSchedules = 50_000, 40_000

func envInt(t *testing.T, name string, fallback int) int {
	s := os.Getenv(name)
	if s == "" {
		return fallback
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		t.Fatalf("%s=%s is not a number", name, s)
	}
	return n
}

// TestSimulation runs fault schedules against a cluster in virtual time. PGHA_SCHEDULES sets their number and PGHA_FIRST the
// first seed; PGHA_SEED runs a single schedule with a full trace.
func TestSimulation(t *testing.T) {
	if seed := envInt(t, "PGHA_SEED", -1); seed >= 0 {
		w := newWorld(uint64(seed), guards(envInt(t, "PGHA_OFF", 0)), true).runSchedule()
		t.Logf("%s\n%+v", w.trace(0), w.counts)
		if w.violation != "" {
			reportViolation(t, failure{w.seed, w.violation}, "")
		}
		return
	}
	simulate(t, uint64(envInt(t, "PGHA_FIRST", 1)), envInt(t, "PGHA_SCHEDULES", simSchedules))
}

// TestSiteSimulation runs schedules with a remote replica or a site move. TestSimulation replays their seeds.
func TestSiteSimulation(t *testing.T) { simulateSites(t, envInt(t, "PGHA_SCHEDULES", simSchedules/25)) }

// TestLosslessSimulation runs schedules in which a node outside the sync key takes over. TestSimulation replays their seeds.
func TestLosslessSimulation(t *testing.T) {
	simulateLossless(t, envInt(t, "PGHA_SCHEDULES", simSchedules/25))
}
