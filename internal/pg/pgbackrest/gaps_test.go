package pgbackrest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/wal"
)

// parseSegments parses "1:3-5,8 2:5" as segments 3, 4, 5 and 8 of timeline 1, and 5 of timeline 2.
func parseSegments(t *testing.T, text string) map[wal.Segment]time.Time {
	t.Helper()
	all := map[wal.Segment]time.Time{}
	for _, word := range strings.Fields(text) {
		timeline, ranges, _ := strings.Cut(word, ":")
		for _, r := range strings.Split(ranges, ",") {
			from, to, isRange := strings.Cut(r, "-")
			if !isRange {
				to = from
			}
			var tl uint32
			var a, b uint64
			if _, err := fmt.Sscan(timeline+" "+from+" "+to, &tl, &a, &b); err != nil {
				t.Fatal(err)
			}
			for n := a; n <= b; n++ {
				all[wal.SegmentAt(tl, n, wal.DefaultSegmentSize)] = time.Unix(int64(n)*60, 0).UTC()
			}
		}
	}
	return all
}

// backupOf is a backup with the WAL files from and to of a timeline.
func backupOf(timeline uint32, from, to uint64) Backup {
	return Backup{From: wal.SegmentAt(timeline, from, wal.DefaultSegmentSize), To: wal.SegmentAt(timeline, to, wal.DefaultSegmentSize)}
}

func TestFindGaps(t *testing.T) {
	fork := func(parent uint32, file uint64) wal.Fork {
		return wal.Fork{Parent: parent, LSN: file*wal.DefaultSegmentSize + 4711}
	}
	for _, tc := range []struct {
		name    string
		files   string
		forks   map[uint32]wal.Fork
		backups []Backup
		want    string // as "timeline:first-last"
	}{
		{"nothing at all", "", nil, nil, ""},
		{"without a backup nothing is missed", "1:3,9", nil, nil, ""},
		{"all is there", "1:3-9", nil, []Backup{backupOf(1, 3, 4)}, ""},
		{"over the end of 4 GB", "1:250-260", nil, []Backup{backupOf(1, 250, 251)}, ""},
		{"what is older than the oldest backup is not missed", "1:1,5-9", nil, []Backup{backupOf(1, 5, 5)}, ""},
		{"holes", "1:3-4,6,9-10", nil, []Backup{backupOf(1, 3, 3), backupOf(1, 10, 10)}, "1:5-5 1:7-8"},
		{"a backup without its own WAL", "1:3", nil, []Backup{backupOf(1, 3, 5)}, "1:4-5"},
		{"a failover", "1:3-6 2:6-8", map[uint32]wal.Fork{2: fork(1, 6)}, []Backup{backupOf(1, 3, 3)}, ""},
		{"the lost primary had not archived all", "1:3-4 2:8-9",
			map[uint32]wal.Fork{2: fork(1, 8)}, []Backup{backupOf(1, 3, 3)}, "1:5-7"},
		{"the same, and the successor has archived nothing but its history",
			"1:3-4", map[uint32]wal.Fork{2: fork(1, 8)}, []Backup{backupOf(1, 3, 3)}, "1:5-7"},
		{"the successor's first file is missing", "1:3-7 2:9",
			map[uint32]wal.Fork{2: fork(1, 8)}, []Backup{backupOf(1, 3, 3)}, "2:8-8"},
		{"a newer full backup closes them all", "1:3-4 2:8-12", map[uint32]wal.Fork{2: fork(1, 8)}, []Backup{backupOf(2, 10, 10)}, ""},
		{"a restore has left the timeline long ago", "1:3-9 2:5-6",
			map[uint32]wal.Fork{2: fork(1, 5)}, []Backup{backupOf(1, 3, 3)}, ""},
		{"what a restore has undone is kept whole too", "1:3-5,9 2:5-6",
			map[uint32]wal.Fork{2: fork(1, 5)}, []Backup{backupOf(1, 3, 3)}, "1:6-8"},
		{"a timeline that was left before the backup", "1:3-9 2:2,4",
			map[uint32]wal.Fork{2: fork(1, 2)}, []Backup{backupOf(1, 3, 4)}, ""},
		{"no history leads there", "1:3-6 2:6-8", nil, []Backup{backupOf(1, 3, 3)}, "history 2:6-8"},
		{"none is needed", "2:6-8", nil, []Backup{backupOf(2, 6, 6)}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var got []string
			a := Archive{Segments: parseSegments(t, tc.files), Forks: tc.forks}
			for _, g := range FindGaps(a, tc.backups, wal.DefaultSegmentSize) {
				text := fmt.Sprintf("%d:%d-%d", g.First.Timeline,
					g.First.Number(wal.DefaultSegmentSize), g.Last.Number(wal.DefaultSegmentSize))
				if g.MissingHistory {
					text = "history " + text
				}
				got = append(got, text)
			}
			if diff := cmp.Diff(tc.want, strings.Join(got, " ")); diff != "" {
				t.Errorf("gaps (-want +got):\n%s", diff)
			}
		})
	}
}

func TestGapTimes(t *testing.T) {
	got := FindGaps(Archive{Segments: parseSegments(t, "1:3-4,7-9")}, []Backup{backupOf(1, 3, 3)}, wal.DefaultSegmentSize)
	want := []Gap{{
		First: wal.Segment{Timeline: 1, File: 5}, Last: wal.Segment{Timeline: 1, File: 6},
		After: time.Unix(240, 0).UTC(), Before: time.Unix(420, 0).UTC(),
	}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("gaps (-want +got):\n%s", diff)
	}
}

// bruteForceMissing is the oracle for FindGaps. It follows every restore, from each backup to the end of each timeline.
func bruteForceMissing(a Archive, backups []Backup, size uint64) map[wal.Segment]bool {
	end := map[uint32]uint64{} // after the last segment known to have existed
	for s := range a.Segments {
		end[s.Timeline] = max(end[s.Timeline], s.Number(size)+1)
	}
	for _, b := range backups {
		end[b.To.Timeline] = max(end[b.To.Timeline], b.To.Number(size)+1)
	}
	missing := map[wal.Segment]bool{}
	for _, b := range backups {
		for target := range uint32(20) {
			// Walk back from the target to the backup.
			var required []wal.Segment
			to, timeline, possible := end[target], target, true
			for timeline != b.From.Timeline {
				fork, known := a.Forks[timeline]
				forkSegment := fork.LSN / size
				if !known || to < forkSegment && timeline != target {
					possible = false
					break
				}
				for n := forkSegment; n < to; n++ {
					required = append(required, wal.SegmentAt(timeline, n, size))
				}
				timeline, to = fork.Parent, forkSegment
			}
			if !possible || to < b.To.Number(size) {
				continue
			}
			for n := b.From.Number(size); n < to; n++ {
				required = append(required, wal.SegmentAt(timeline, n, size))
			}
			for _, s := range required {
				if _, ok := a.Segments[s]; !ok {
					missing[s] = true
				}
			}
		}
	}
	return missing
}

// TestFindGapsOnRandomArchives compares FindGaps with bruteForceMissing. The archives have several timelines and gaps, and
// round-trip through pgBackRest's listing format.
func TestFindGapsOnRandomArchives(t *testing.T) {
	found := 0
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 18))
		size := uint64(1<<20) << rng.IntN(11)
		a := Archive{Segments: map[wal.Segment]time.Time{}, Forks: map[uint32]wal.Fork{}, HistoryTimes: map[uint32]time.Time{}}
		base := rng.Uint64N(1 << 12)
		for timeline := range uint32(1 + rng.IntN(5)) {
			timeline++
			first := base + rng.Uint64N(20)
			if timeline > 1 {
				a.Forks[timeline] = wal.Fork{Parent: 1 + rng.Uint32N(timeline-1),
					LSN: first*size + rng.Uint64N(size), Targeted: timeline%2 == 0}
				a.HistoryTimes[timeline] = time.Unix(int64(timeline), 0).UTC()
			}
			for n := range rng.Uint64N(20) {
				if rng.IntN(8) > 0 {
					a.Segments[wal.SegmentAt(timeline, first+n, size)] = time.Unix(rng.Int64N(1<<32), 0).UTC()
				}
			}
		}
		var backups []Backup
		for range rng.IntN(4) {
			timeline, from := 1+rng.Uint32N(5), base+rng.Uint64N(20)
			backups = append(backups, Backup{From: wal.SegmentAt(timeline, from, size),
				To: wal.SegmentAt(timeline, from+rng.Uint64N(3), size)})
		}

		parsed, err := ParseArchive(bytes.NewReader(listing(t, rng, a)))
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for timeline := range parsed.Forks {
			f := a.Forks[timeline]
			reason := map[bool]string{false: "no recovery target specified", true: "before 2026-12-21 14:02:59.25+00"}[f.Targeted]
			text := fmt.Sprintf("1\t0/0\tcame through\n\n# x\n%d\t%X/%X\t%s\n", f.Parent, f.LSN>>32, uint32(f.LSN), reason)
			if parsed.Forks[timeline], err = wal.ParseFork([]byte(text)); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if diff := cmp.Diff(a, parsed); diff != "" {
			t.Fatalf("seed %d: the archive as it was read (-want +got):\n%s", seed, diff)
		}
		got := map[wal.Segment]bool{}
		for _, g := range FindGaps(parsed, backups, size) {
			if g.MissingHistory {
				continue
			}
			for n := g.First.Number(size); n <= g.Last.Number(size); n++ {
				got[wal.SegmentAt(g.First.Timeline, n, size)] = true
			}
		}
		want := bruteForceMissing(a, backups, size)
		if diff := cmp.Diff(sortedNames(want), sortedNames(got)); diff != "" {
			t.Fatalf("seed %d: missing files (-want +got):\n%s", seed, diff)
		}
		found += len(got)
	}
	if found < 1000 {
		t.Errorf("only %d files were missing in all archives: they prove little", found)
	}
}

func sortedNames(segments map[wal.Segment]bool) []string {
	all := []string{}
	for s := range segments {
		all = append(all, s.String())
	}
	slices.Sort(all)
	return all
}

// listing is the archive as pgBackRest lists it, among other files.
func listing(t *testing.T, rng *rand.Rand, a Archive) []byte {
	t.Helper()
	type file struct {
		Type string `json:"type"`
		Size int64  `json:"size,omitempty"`
		Time int64  `json:"time,omitempty"`
	}
	files := map[string]file{".": {Type: "path"}, "0000000100000000": {Type: "path"}}
	for s, stored := range a.Segments {
		name := s.String()
		end := []string{"", ".zst", ".gz", ".lz4"}[rng.IntN(4)]
		dir := name[:16] + "/"
		files[fmt.Sprintf("%s%s-%040x%s", dir, name, rng.Uint64(), end)] = file{"file", 1 << 20, stored.Unix()}
		files[fmt.Sprintf("%s%s.%08X.backup", dir, wal.SegmentAt(s.Timeline, 1<<20, 1<<24), rng.Uint32())] = file{"file", 400, 1}
		files[fmt.Sprintf("%s%s.partial-%040x%s", dir, wal.SegmentAt(s.Timeline, 1<<20+1, 1<<24), rng.Uint64(), end)] = file{"file", 400, 1}
	}
	for timeline := range maps.Keys(a.Forks) {
		files[fmt.Sprintf("%08X.history", timeline)] = file{"file", 40, int64(timeline)}
	}
	text, err := json.Marshal(files)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
