package wal

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

// nameTable is testdata/names.json. TestLauncherAgreesOnWALNames in package patroni runs the same table through the Python module.
type nameTable struct {
	Positions      []position
	OtherSpellings []position `json:"other_spellings"`
	NotPositions   []string   `json:"not_positions"`
	Segments       []struct {
		Name        string
		Timeline    uint32
		Size, Start uint64
	}
	Histories []struct {
		Name     string
		Timeline uint32
	}
	OtherFiles  []string `json:"other_files"`
	Placeholder string
}

type position struct {
	Text string
	LSN  uint64
}

func readNameTable(t *testing.T) (table nameTable) {
	t.Helper()
	file, err := os.Open("testdata/names.json")
	must.Succeed(t, err)
	defer file.Close()
	decoder := json.NewDecoder(file)
	decoder.DisallowUnknownFields()
	must.Succeed(t, decoder.Decode(&table))
	return table
}

func TestPositionsOfTable(t *testing.T) {
	table := readNameTable(t)
	for _, want := range table.Positions {
		if got := FormatLSN(want.LSN); got != want.Text {
			t.Errorf("%d is printed as %s, want %s", want.LSN, got, want.Text)
		}
	}
	for _, want := range append(table.Positions, table.OtherSpellings...) {
		if got, err := ParseLSN(want.Text); err != nil || got != want.LSN {
			t.Errorf("%s: got %d, %v, want %d", want.Text, got, err, want.LSN)
		}
	}
	for _, text := range table.NotPositions {
		if got, err := ParseLSN(text); err == nil {
			t.Errorf("%q is accepted as %d", text, got)
		}
	}
}

func TestFileNamesOfTable(t *testing.T) {
	table := readNameTable(t)
	for _, want := range table.Segments {
		got, err := ParseSegment(want.Name)
		if err != nil || got.Timeline != want.Timeline || got.Start(want.Size) != want.Start {
			t.Errorf("%+v: got %#v, %v", want, got, err)
		}
		if name := SegmentAt(want.Timeline, want.Start/want.Size, want.Size).String(); name != want.Name {
			t.Errorf("%+v: got the name %s", want, name)
		}
	}
	for _, want := range table.Histories {
		if got, ok := ParseHistoryName(want.Name); !ok || got != want.Timeline || HistoryName(got) != want.Name {
			t.Errorf("%+v: got %d, %t and the name %s", want, got, ok, HistoryName(got))
		}
	}
	for _, name := range table.OtherFiles {
		if _, isHistory := ParseHistoryName(name); isHistory || IsSegmentName(name) {
			t.Errorf("%s is taken for a segment or a history file", name)
		}
	}
	if table.Placeholder != HistoryPlaceholder {
		t.Errorf("the placeholder is %q, want %q", HistoryPlaceholder, table.Placeholder)
	}
}

// randomNumber returns small numbers as often as large ones.
func randomNumber(random *rand.Rand) uint64 { return random.Uint64() >> random.IntN(64) }

// damage replaces, inserts or deletes one byte. Sometimes the text stays as it is.
func damage(random *rand.Rand, text string) string {
	const alphabet = "019AFafgx/#+-_. \t\n\x00"
	at := random.IntN(len(text))
	inserted := string(alphabet[random.IntN(len(alphabet))])[:random.IntN(2)]
	return text[:at] + inserted + text[at+random.IntN(2):]
}

func TestRandomPositionsAreParsedBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		lsn := randomNumber(random)
		if got, err := ParseLSN(FormatLSN(lsn)); err != nil || got != lsn {
			t.Fatalf("%s: got %X, %v", FormatLSN(lsn), got, err)
		}
		text := damage(random, FormatLSN(lsn))
		if got, err := ParseLSN(text); err == nil && strings.Trim(text, "0123456789ABCDEFabcdef") != "/" {
			t.Fatalf("%q is accepted as %X", text, got)
		}
	}
}

func TestRandomSegmentsAreParsedBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		size := uint64(MinSegmentSize) << random.IntN(11)
		timeline, number := 1+random.Uint32N(1000), randomNumber(random)/size
		segment, err := ParseSegment(SegmentAt(timeline, number, size).String())
		if err != nil || segment.Timeline != timeline || segment.Number(size) != number || segment.Start(size) != number*size {
			t.Fatalf("segment %d of size %d on timeline %d: got %#v, %v", number, size, timeline, segment, err)
		}
		name := damage(random, segment.String())
		if got, err := ParseSegment(name); err == nil && got.String() != name {
			t.Fatalf("%q is accepted as %s", name, got)
		}
		name = damage(random, HistoryName(timeline))
		if got, ok := ParseHistoryName(name); ok && HistoryName(got) != name {
			t.Fatalf("%q is accepted as timeline %d", name, got)
		}
	}
}

func TestSegmentsAreOrderedByPositionFirst(t *testing.T) {
	ordered := []Segment{{Timeline: 2, File: 0xFE}, {Timeline: 1, File: 0xFF}, {Timeline: 2, File: 0xFF}, {Timeline: 1, Log: 1}}
	for i, earlier := range ordered {
		for _, later := range ordered[i+1:] {
			if earlier.Compare(later) >= 0 || later.Compare(earlier) <= 0 {
				t.Errorf("%s does not precede %s", earlier, later)
			}
		}
	}
}
