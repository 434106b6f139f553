package walparsers

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/gate"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// damage replaces, inserts or deletes up to two bytes. A third of the texts stay valid.
func damage(random *rand.Rand, text string) string {
	const alphabet = "019AFafgx/#+-_. \t\r\n\x00"
	for range random.IntN(3) {
		at := random.IntN(len(text))
		text = text[:at] + string(alphabet[random.IntN(len(alphabet))])[:random.IntN(2)] + text[at+random.IntN(2):]
	}
	return text
}

func number(random *rand.Rand) uint64 { return random.Uint64() >> random.IntN(64) }

// differences keeps an example of each kind of difference. A test lists the kinds that it expects.
type differences map[string]string

func (d differences) expect(t *testing.T, want ...string) {
	t.Helper()
	for kind, example := range d {
		t.Logf("%s: %q", kind, example)
		if !slices.Contains(want, kind) {
			t.Errorf("unexpected: %s", kind)
		}
	}
	if len(d) != len(want) {
		t.Errorf("found %d kinds of difference, want %q", len(d), want)
	}
}

func write(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestPositions(t *testing.T) {
	random, found := rand.New(rand.NewPCG(1, 1)), differences{}
	for range 50000 {
		lsn := number(random)
		valid := wal.FormatLSN(lsn)
		if got := (gate.Position{LSN: lsn}).String(); got != valid+" on timeline 0" {
			t.Fatalf("gate prints %s for %s", got, valid)
		}
		text := damage(random, valid)
		data, dataErr := pgdata.ParseLSN(text)
		repo, repoErr := pgbackrest.ParseLSN(text)
		merged, mergedErr := wal.ParseLSN(text)
		switch {
		case merged != repo || fmt.Sprint(mergedErr) != fmt.Sprint(repoErr):
			found["wal differs from pgbackrest"] = text
		case text == valid && (data != lsn || repo != lsn):
			found["wrong value"] = text
		case repoErr == nil && (dataErr != nil || data != repo):
			found["pgdata differs on what pgbackrest accepts"] = text
		case dataErr == nil && repoErr != nil && strings.ContainsAny(text, " \t\r"):
			found["only pgdata accepts blanks"] = text
		case dataErr == nil && repoErr != nil:
			found["only pgdata accepts trailing text"] = text
		}
	}
	found.expect(t, "only pgdata accepts blanks", "only pgdata accepts trailing text")
}

func TestSegmentNames(t *testing.T) {
	random, found, dir := rand.New(rand.NewPCG(1, 2)), differences{}, t.TempDir()
	pattern := regexp.MustCompile(`^[0-9A-F]{24}$`) // of backup and pgprogress
	for range 4000 {
		valid := pgbackrest.Segment{Timeline: max(1, uint32(number(random))), Log: uint32(number(random)), File: uint32(number(random))}
		name := damage(random, valid.String())
		if strings.ContainsAny(name, "/\x00") {
			continue
		}
		path := filepath.Join(dir, "pg_wal", name)
		write(t, path, nil)
		data := pgdata.NewestTimeline(dir)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		repo, repoErr := pgbackrest.ParseSegment(name)
		merged, mergedErr := wal.ParseSegment(name)
		switch {
		case (mergedErr == nil) != pattern.MatchString(name):
			found["wal differs from the pattern"] = name
		case mergedErr == nil && (merged != wal.Segment(repo) || merged.String() != name):
			found["wal differs from pgbackrest"] = name
		case mergedErr != nil && repoErr == nil:
			found["pgbackrest accepts lower case"] = name
		case repoErr != nil && data != 0:
			found["pgdata checks only the length and the timeline"] = name
		case repoErr == nil && repo.Timeline > math.MaxInt32 && data == 0:
			found["pgdata ignores timelines from 2^31 on"] = name
		case repoErr == nil && int(repo.Timeline) != data:
			found["pgdata reads another timeline"] = name
		}
	}
	found.expect(t, "pgbackrest accepts lower case", "pgdata checks only the length and the timeline", "pgdata ignores timelines from 2^31 on")
}

// The formulas are those of the private functions in pgbackrest, restore and pgdata.
func TestSegmentNumbers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 3))
	for range 20000 {
		size, lsn := uint64(1<<20)<<random.IntN(11), number(random)
		n := lsn / size
		s := wal.SegmentAt(1, n, size)
		restore := wal.Segment{Timeline: 1, Log: uint32(n * size >> 32), File: uint32(n * size % (1 << 32) / size)}
		data := fmt.Sprintf("%08X%08X%08X", 1, n*size>>32, n*size%(1<<32)/size)
		if s != restore || s.String() != data || s.String() != (pgbackrest.TimelinePath{1: math.MaxUint64}).Segment(n, size).String() {
			t.Fatalf("%X in segments of %d: %s, %s, %s", lsn, size, s, restore, data)
		}
		if s.Number(size) != n || uint64(s.Log)<<32/size+uint64(s.File) != n || s.Start(size) != n*size {
			t.Fatalf("%s of size %d is not number %d", s, size, n)
		}
	}
}

func TestHistoryFiles(t *testing.T) {
	const timeline = 12
	random, found, dir := rand.New(rand.NewPCG(1, 4)), differences{}, t.TempDir()
	for range 6000 {
		valid := wal.HistoryPlaceholder[:1] + "\n"
		for id := 1 + random.IntN(timeline); id < timeline; id += 1 + random.IntN(6) {
			reason := []string{"\tno recovery target specified", "\tat restore point \"a b\"", ""}[random.IntN(3)]
			valid += fmt.Sprintf("%d\t%s%s\n\n", id, wal.FormatLSN(number(random)), reason)
		}
		text := damage(random, valid)
		write(t, filepath.Join(dir, "pg_wal", wal.HistoryName(timeline)), []byte(text))
		data, dataErr := pgdata.ReadTimelines(dir, timeline)
		repo, repoErr := pgbackrest.ParseHistory([]byte(text))
		history, historyErr := wal.ParseHistory(timeline, []byte(text))
		fork, forkErr := wal.ParseFork([]byte(text))
		switch {
		case fork != wal.Fork(repo) || fmt.Sprint(forkErr) != fmt.Sprint(repoErr):
			found["ParseFork differs from pgbackrest"] = text
		case historyErr == nil && fmt.Sprint(history) != fmt.Sprint(data):
			found["ParseHistory accepts what pgdata refuses, or reads other values"] = text
		case text == valid && historyErr != nil:
			found["ParseHistory refuses a valid file"] = text
		case dataErr == nil && len(data) == 1:
			if repoErr != nil {
				found["only pgdata accepts a file without ancestors"] = text
			}
		case dataErr == nil && repoErr != nil:
			found["only pgdata accepts a sign, or text that touches a number"] = text
		case dataErr == nil && historyErr != nil:
			found["ParseHistory refuses what both accept"] = text
		case dataErr != nil && repoErr == nil:
			found["only pgbackrest accepts IDs out of order"] = text
		case dataErr == nil && data[len(data)-2] != pgdata.Timeline{ID: int(repo.Parent), End: repo.LSN}:
			found["the parents differ"] = text
		}
	}
	found.expect(t, "only pgdata accepts a file without ancestors", "only pgdata accepts a sign, or text that touches a number",
		"only pgbackrest accepts IDs out of order")
}

func TestControlFiles(t *testing.T) {
	random, found, dir := rand.New(rand.NewPCG(1, 5)), differences{}, t.TempDir()
	for range 1000 {
		version := []uint32{0, 1201, 1300, 1700, 1800, 1900}[random.IntN(6)]
		system, catalog := []uint64{0, 7300000000000000001}[random.IntN(2)], []uint32{0, 202209061}[random.IntN(2)]
		control := make([]byte, []int{19, 20, 231, 232, 8192}[random.IntN(5)])
		copy(control, binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(
			binary.NativeEndian.AppendUint64(nil, system), version), catalog))
		write(t, filepath.Join(dir, "global", "pg_control"), control)
		example := fmt.Sprint(system, version, catalog, len(control))
		byPgdata, byPatroni := pgdata.CheckRecoverable(dir) == nil, patroni.SystemID(dir) != ""
		switch {
		case byPatroni && !byPgdata && pgdata.CheckControlVersion(version) != nil:
			found["only patroni accepts an unknown version"] = example
		case byPatroni && !byPgdata:
			found["only patroni accepts a short file"] = example
		case byPgdata && !byPatroni:
			found["only pgdata accepts an implausible system ID or catalog version"] = example
		}
	}
	found.expect(t, "only patroni accepts an unknown version", "only patroni accepts a short file",
		"only pgdata accepts an implausible system ID or catalog version")
}
