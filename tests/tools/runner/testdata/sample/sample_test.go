// Package sample has tests that fail in the ways that the runner must tell apart.
package sample

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"pgha/tests/kit/safety"
)

// recordRun creates one entry in SAMPLE_RUNS for each call, and reports whether the entry is the first.
func recordRun(t *testing.T) (first bool) {
	dir := os.Getenv("SAMPLE_RUNS")
	earlier, err := os.ReadDir(dir)
	if err == nil {
		_, err = os.MkdirTemp(dir, "run")
	}
	if err != nil {
		t.Fatal(err)
	}
	return len(earlier) == 0
}

func TestFailsOnce(t *testing.T) {
	t.Run("step", func(t *testing.T) {
		if recordRun(t) {
			t.Error("first cause")
		}
	})
}

func TestPasses(t *testing.T) { recordRun(t) }

func TestFailsAlways(t *testing.T) {
	recordRun(t)
	t.Error("broken")
}

func TestLosesCommitsOnce(t *testing.T) {
	if recordRun(t) {
		safety.LostCommits.Errorf(t, "1 of 10")
	}
}

func TestPanicsOnce(t *testing.T) {
	if recordRun(t) {
		panic("broken")
	}
}

func TestExits(t *testing.T) {
	recordRun(t)
	os.Exit(1)
}

func TestSkips(t *testing.T) { t.Skip("the reason") }

func TestEndsWithStatusZero(t *testing.T) { syscall.Exit(0) }

func TestChildHasRace(t *testing.T) { fmt.Fprintln(os.Stderr, "WARNING: DATA RACE") }
