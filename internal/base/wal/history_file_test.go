package wal

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestWhichHistoryFilesAreAccepted(t *testing.T) {
	const timeline = 7
	for name, c := range map[string]struct {
		content   string
		isHistory bool
		fork      Fork // zero if ParseFork fails
	}{
		"a failover":             {"1\t0/50\tno recovery target specified\n", true, Fork{Parent: 1, LSN: 0x50}},
		"a restore":              {"1\t0/50\tx\n\n4\t0/60\tbefore LSN 0/60\n\n", true, Fork{Parent: 4, LSN: 0x60, Targeted: true}},
		"no reason":              {"1 0/50", true, Fork{Parent: 1, LSN: 0x50}},
		"a lost parent's file":   {"# lost\n\n6\t0/50\tno recovery target specified\n", true, Fork{Parent: 6, LSN: 0x50}},
		"an empty file":          {"", true, Fork{}},
		"a placeholder":          {HistoryPlaceholder, true, Fork{}},
		"falling IDs":            {"2\t0/50\n1\t0/60\n", false, Fork{Parent: 1, LSN: 0x60}},
		"its own ancestor":       {"7\t0/50\n", false, Fork{Parent: 7, LSN: 0x50}},
		"no position":            {"1\n", false, Fork{}},
		"a damaged position":     {"1\t0/5x0\treason\n", false, Fork{}},
		"a damaged earlier line": {"?\t0/50\n2\t0/60\n", false, Fork{}},
	} {
		if history, err := ParseHistory(timeline, []byte(c.content)); (err == nil) != c.isHistory {
			t.Errorf("%s: got the history %v, %v", name, history, err)
		}
		if fork, err := ParseFork([]byte(c.content)); fork != c.fork || (err == nil) != (c.fork != Fork{}) {
			t.Errorf("%s: got the fork %+v, %v", name, fork, err)
		}
	}
}

func TestRandomHistoriesAreParsedBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 3))
	byID := func(a, b Timeline) int { return int(a.ID) - int(b.ID) }
	for range 2000 {
		first, second := randomNumber(random), randomNumber(random)
		text := fmt.Sprintf("1\t%s\treason\n\n3\t%s\treason\n", FormatLSN(first), FormatLSN(second))
		history, err := ParseHistory(7, []byte(text))
		if err != nil || !slices.Equal(history, History{{1, first}, {3, second}, {7, math.MaxUint64}}) {
			t.Fatalf("%q: %v, %v", text, history, err)
		}
		if history.Begin(0) != 0 || history.Begin(1) != first || history.Begin(2) != second || history.TimelineAt(second) != 7 {
			t.Fatalf("the timelines of %v do not begin where their parents end", history)
		}

		text = damage(random, text)
		text = text[:1+random.IntN(len(text))]
		history, err = ParseHistory(7, []byte(text))
		if err != nil {
			continue
		}
		if history.Newest() != 7 || !slices.IsSortedFunc(history, byID) {
			t.Fatalf("%q is accepted as %v", text, history)
		}
		if fork, err := ParseFork([]byte(text)); len(history) > 1 && history[len(history)-2] != (Timeline{fork.Parent, fork.LSN}) {
			t.Fatalf("%q has the history %v, but the fork %+v, %v", text, history, fork, err)
		}
	}
}
