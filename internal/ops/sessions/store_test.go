package sessions

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/pg/activity"
	"pgha/tests/kit/must"
)

var noon = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)

func newStore(t *testing.T) *store {
	return &store{dir: filepath.Join(t.TempDir(), "sessions"), maxBytes: maxStoreBytes}
}

func working(query, wait string) activity.Session {
	return activity.Session{Type: "client backend", State: "active", User: "app", Database: "shop", Query: query, Wait: wait}
}

func querySample(after time.Duration, query string) sample {
	return sample{api.Top{At: noon.Add(after), Active: 1, Sessions: []activity.Session{working(query, "")}}, sampleSeconds}
}

func mustAdd(t *testing.T, s *store, next sample) int {
	t.Helper()
	size, err := s.add(next)
	must.Succeed(t, err)
	return size
}

func storedQueries(t *testing.T, s *store) (queries []string) {
	t.Helper()
	visit := func(found sample) { queries = append(queries, found.Top.Sessions[0].Query) }
	must.Succeed(t, s.read(t.Context(), time.Time{}, noon.AddDate(9, 0, 0), visit))
	return queries
}

func TestTornFileHidesNoOtherSample(t *testing.T) {
	s := newStore(t)
	synced := mustAdd(t, s, querySample(0, "synced"))
	mustAdd(t, s, querySample(time.Second, "torn"))
	whole, err := os.ReadFile(s.current.path)
	must.Succeed(t, err)
	for end := range len(whole) {
		for _, tail := range [][]byte{nil, make([]byte, 64), []byte("the stale contents of a block")} {
			var got string
			decodeSamples(slices.Concat(whole[:end], tail), func(found sample) { got += found.Top.Sessions[0].Query })
			if got != "synced" && got != "syncedtorn" && (end >= synced || got != "") {
				t.Fatalf("cut at %d before %q: read %q", end, tail, got)
			}
		}
	}
	must.Succeed(t, os.Truncate(s.current.path, int64(synced+3)))
	restarted := &store{dir: s.dir, maxBytes: s.maxBytes}
	mustAdd(t, restarted, querySample(time.Minute, "later"))
	if got := storedQueries(t, restarted); !slices.Equal(got, []string{"synced", "later"}) {
		t.Errorf("after a restart: %q", got)
	}
}

func TestStoreIsPrivateAndSurvivesDeletion(t *testing.T) {
	s := newStore(t)
	mustAdd(t, s, querySample(0, "deleted"))
	must.Succeed(t, os.RemoveAll(s.dir))
	if _, err := s.add(querySample(time.Second, "lost")); err == nil {
		t.Error("a deleted file was continued")
	}
	mustAdd(t, s, querySample(time.Minute, "later"))
	if got := storedQueries(t, s); !slices.Equal(got, []string{"later"}) {
		t.Errorf("read %q", got)
	}
	for _, path := range []string{s.dir, s.current.path} {
		info, err := os.Stat(path)
		must.Succeed(t, err)
		if info.Mode()&0o077 != 0 {
			t.Errorf("%s has the mode %s", path, info.Mode())
		}
	}
}

func TestStoreKeepsSevenDays(t *testing.T) {
	s := newStore(t)
	mustAdd(t, s, querySample(-retention-2*time.Hour, "old"))
	mustAdd(t, s, querySample(-retention, "a week"))
	mustAdd(t, s, querySample(48*time.Hour, "wrong clock"))
	mustAdd(t, s, querySample(0, "now"))
	must.Succeed(t, s.expire(noon))
	if got := storedQueries(t, s); !slices.Equal(got, []string{"a week", "now"}) {
		t.Errorf("kept %q", got)
	}
}

func TestStoreDeletesOldestAtItsLimit(t *testing.T) {
	s := newStore(t)
	s.maxBytes = 6000
	var added []string
	for i := range 30 {
		added = append(added, rand.Text())
		mustAdd(t, s, querySample(time.Duration(i)*time.Second, added[i]))
		files, err := s.listFiles()
		must.Succeed(t, err)
		var size int64
		for _, f := range files {
			size += f.size
		}
		if size > s.maxBytes {
			t.Fatalf("%d bytes after sample %d", size, i)
		}
	}
	if got := storedQueries(t, s); len(got) < 15 || len(got) == len(added) || !slices.Equal(got, added[len(added)-len(got):]) {
		t.Errorf("kept %q of %q", got, added)
	}
}

func TestBudgetFitsSevenDays(t *testing.T) {
	intervals := int(retention / sampleInterval)
	for _, size := range []int{1500, 20_000, 100_000} {
		var b budget
		var samples, covered int
		for range intervals {
			if seconds := b.advance(); seconds > 0 {
				samples++
				covered += seconds
				b.spent += size
			}
		}
		if samples*size > maxStoreBytes*9/10 || covered < intervals*sampleSeconds-600 || size == 1500 && samples != intervals {
			t.Errorf("%d samples of %d bytes cover %d s", samples, size, covered)
		}
	}
}

func TestMomentNeedsCloseSample(t *testing.T) {
	s := newStore(t)
	mustAdd(t, s, querySample(0, "first"))
	mustAdd(t, s, querySample(5*time.Second, "second"))
	for after, want := range map[time.Duration]string{
		2 * time.Second: "first", 3 * time.Second: "second", time.Minute: "12:00:05", -time.Minute: "12:00:00", 2 * time.Hour: "00:00:00",
	} {
		answer, err := s.answer(t.Context(), api.TopHistoryRequest{At: noon.Add(after)})
		must.Succeed(t, err)
		got := answer.Nearest.Format(time.TimeOnly)
		if answer.Sample != nil {
			got = answer.Sample.Sessions[0].Query
		}
		if got != want {
			t.Errorf("after %s: got %s, want %s", after, got, want)
		}
	}
}

func TestLoadWeighsSamples(t *testing.T) {
	s := newStore(t)
	peak := noon.Add(time.Minute)
	mustAdd(t, s, querySample(-time.Second, "before"))
	mustAdd(t, s, querySample(0, "read"))
	tree := []activity.Session{{State: "idle in transaction", Query: "blocker"}, working("write", "Lock:tuple")}
	mustAdd(t, s, sample{api.Top{At: peak, Waiting: 2, Omitted: 1, Sessions: tree}, 20})
	mustAdd(t, s, querySample(2*time.Minute, "after"))
	got, err := s.answer(t.Context(), api.TopHistoryRequest{Since: noon, Until: peak})
	must.Succeed(t, err)
	omitted := api.LoadShare{Name: "(other)", Seconds: 20}
	want := &api.SessionLoad{Since: noon, Until: peak, Samples: 2, Seconds: 45, Peak: 2, PeakAt: peak,
		Waits:   []api.LoadShare{{Name: "Lock:tuple", Seconds: 20}, {Name: "CPU", Seconds: 5}, omitted},
		Queries: []api.LoadShare{{Name: "write", Seconds: 20}, {Name: "read", Seconds: 5}, omitted},
		Users:   []api.LoadShare{{Name: "app@shop", Seconds: 25}, omitted}}
	if diff := cmp.Diff(want, got.Load); diff != "" {
		t.Error(diff)
	}
}

func TestFullTallyCountsLateQuery(t *testing.T) {
	queries := tally{}
	for i := range maxTallied + 1 {
		queries.add(strconv.Itoa(i), 5)
	}
	queries.add("late", 10)
	if got := queries.largest(0); len(queries) > maxTallied || got[0].Name != "late" {
		t.Errorf("%d names, the largest are %v", len(queries), got)
	}
}
