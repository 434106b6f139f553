package locate

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgha/internal/base/pgdata"
)

// history is simulated WAL with three commits in each file. Commit i is at position i+1.
type history struct {
	interval time.Duration
	offsets  []time.Duration // of the primary's clock at each commit
	// sharedClock means that the primary's clock dates the files too.
	sharedClock bool
	reads       int
}

func (h *history) trueTime(commit int) time.Time {
	return target.Add(time.Duration(commit) * h.interval)
}

// searchBefore looks for the true time just before a commit.
func (h *history) searchBefore(commit int) *Search {
	s := &Search{Target: h.trueTime(commit).Add(-h.interval / 2)}
	for last := 2; last < len(h.offsets); last += 3 {
		f := File{Number: uint64(last / 3), Archived: h.trueTime(last)}
		if h.sharedClock {
			f.Archived = f.Archived.Add(h.offsets[last])
		}
		s.Files = append(s.Files, f)
	}
	s.Read = func(number uint64, visit func(pgdata.TransactionEnd)) error {
		h.reads++
		for i := 3 * number; i < 3*number+3; i++ {
			visit(pgdata.TransactionEnd{LSN: i + 1, Time: h.trueTime(int(i)).Add(h.offsets[i])})
		}
		return nil
	}
	return s
}

func TestSearchReadsFewFiles(t *testing.T) {
	for delay, limit := range map[time.Duration]int{0: 4, 2 * time.Minute: 7, 1000 * time.Hour: 70} { // the last is a copied repository
		for commit := 30000; commit < 30003; commit++ {
			h := history{interval: 20 * time.Second, offsets: make([]time.Duration, 60000)}
			s := h.searchBefore(commit)
			for i := range s.Files {
				s.Files[i].Archived = s.Files[i].Archived.Add(delay)
			}
			if out := s.Run(); len(out.Stops) != 1 || out.Stops[0].Position != uint64(commit+1) || out.Floor || h.reads > limit {
				t.Errorf("archived after %s: %+v after %d files", delay, out, h.reads)
			}
		}
	}
}

// A time at which the clock was right gets its exact position, alone or among others.
func TestSearchWithRandomSteps(t *testing.T) {
	var searches, refusals int
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		h := history{interval: time.Duration(1+random.IntN(20)) * time.Second, offsets: make([]time.Duration, 3000)}
		h.sharedClock = seed%2 == 0
		var commits []int
		for start, periods := 300, 1+random.IntN(3); periods > 0; periods-- {
			offset := time.Duration(600+random.IntN(20000)) * time.Second * time.Duration(1-2*random.IntN(2))
			end := start + 1 + random.IntN(1<<random.IntN(10))
			for i := start; i < end; i++ {
				h.offsets[i] = offset
			}
			commits = append(commits, start-1, start, end, end+1, 1+random.IntN(2999))
			start = end + 1 + random.IntN(1<<random.IntN(8))
		}
		for _, commit := range commits {
			if h.offsets[commit-1] != 0 && h.offsets[commit] != 0 {
				continue
			}
			out := h.searchBefore(commit).Run()
			if out.Floor || !slices.ContainsFunc(out.Stops, func(s Stop) bool { return s.Position == uint64(commit+1) }) {
				t.Errorf("seed %d, before commit %d: %+v", seed, commit, out)
			}
			if h.offsets[commit-1] == 0 && h.offsets[commit] == 0 {
				searches++
				refusals += min(len(out.Stops)-1, 1)
			}
		}
	}
	if refusals > searches/5 {
		t.Errorf("%d of %d times between two correctly dated commits are refused", refusals, searches)
	}
}

func TestSearchWithinLongFastPeriod(t *testing.T) {
	for _, offset := range []time.Duration{90 * time.Second, 4 * time.Minute, time.Hour} {
		h := history{interval: 10 * time.Second, offsets: make([]time.Duration, 3000)}
		for i := 1000; i < 2000; i++ {
			h.offsets[i] = offset
		}
		for commit := 1001; commit < 2000; commit += 7 {
			out := h.searchBefore(commit).Run()
			if !slices.ContainsFunc(out.Stops, func(s Stop) bool { return s.Position == uint64(commit+1) }) {
				t.Fatalf("%s ahead, before commit %d: %+v", offset, commit, out)
			}
		}
	}
}

func TestSearchGivesUpOnFailingRepository(t *testing.T) {
	h := history{interval: time.Second, offsets: make([]time.Duration, 300)}
	s := h.searchBefore(100)
	s.Read = func(uint64, func(pgdata.TransactionEnd)) error {
		h.reads++
		return errors.New("no answer")
	}
	if out := s.Run(); !out.Floor || out.Unreadable == nil || h.reads != maxFailures {
		t.Errorf("%+v after %d files", out, h.reads)
	}
}
