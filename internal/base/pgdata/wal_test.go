package pgdata

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

const testSegmentSize = 2 * WALPageSize

// randomWAL returns WAL that starts at position 0, and the end of each record. Many records end near the end of a page, so that the
// next header is split.
func randomWAL(random *rand.Rand) (wal []byte, ends []uint64) {
	order := binary.NativeEndian
	pad := func(unit uint64) { wal = append(wal, make([]byte, int(roundUp(uint64(len(wal)), unit))-len(wal))...) }
	startPage := func(remaining int) {
		if len(wal)%WALPageSize != 0 {
			return
		}
		header := make([]byte, shortPageHeader)
		if len(wal)%testSegmentSize == 0 {
			header = make([]byte, longPageHeader)
		}
		order.PutUint64(header[8:], uint64(len(wal)))
		order.PutUint32(header[16:], uint32(remaining))
		wal = append(wal, header...)
	}
	previous := 0
	for range 12 {
		startPage(0)
		lengths := []int{0, random.IntN(200), random.IntN(5 * WALPageSize), WALPageSize - len(wal)%WALPageSize - random.IntN(32)}
		record := make([]byte, max(recordHeader, lengths[random.IntN(len(lengths))]))
		order.PutUint32(record, uint32(len(record)))
		order.PutUint64(record[8:], uint64(previous))
		unit := uint64(8)
		if len(record) == recordHeader {
			record[16], unit = xlogSwitch, testSegmentSize
		}
		order.PutUint32(record[20:], crc32.Checksum(slices.Concat(record[recordHeader:], record[:20]), crc32.MakeTable(crc32.Castagnoli)))
		previous = len(wal)
		for i, b := range record {
			startPage(len(record) - i)
			wal = append(wal, b)
		}
		pad(unit)
		ends = append(ends, uint64(len(wal)))
	}
	pad(testSegmentSize)
	return wal, ends
}

func TestReaderOnRandomWAL(t *testing.T) {
	for seed := range uint64(60) {
		random, dir := rand.New(rand.NewPCG(seed, 1)), t.TempDir()
		wal, ends := randomWAL(random)
		if err := os.Mkdir(dir+"/pg_wal", 0o700); err != nil {
			t.Fatal(err)
		}
		write := func() {
			for i, segment := range slices.Collect(slices.Chunk(wal, testSegmentSize)) {
				if err := os.WriteFile(fmt.Sprintf("%s/pg_wal/00000001%016X", dir, i), segment, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		expect := func(end uint64, limit time.Duration, want bool) {
			t.Helper()
			r := walReader{dir: dir, history: timelineHistory{{1, 0, math.MaxUint64}}, segmentSize: testSegmentSize}
			r.deadline = time.Now().Add(limit)
			defer r.close()
			if err := r.readRange(longPageHeader, end); (err == nil) != want {
				t.Fatalf("seed %d, up to %s within %s: %v", seed, formatLSN(end), limit, err)
			}
		}
		write()
		last := ends[len(ends)-1]
		for _, limit := range []time.Duration{-1, time.Hour} {
			for _, end := range ends {
				expect(end, limit, true)
			}
			expect(last+64, limit, false)
		}
		// Garbage at the start of a record ends the WAL exactly there.
		end := ends[random.IntN(len(ends)-1)]
		for i := range uint64(recordHeader) {
			wal[end+i] = byte(random.Uint32())
		}
		write()
		expect(end, time.Hour, true)
		expect(last, time.Hour, false)
	}
}

func TestHistoryIncludes(t *testing.T) {
	history, err := parseHistory(9, "# a comment\n2\t0/100\tno recovery target specified\n\n5\t1/0\tat restore point \"a b\"\n")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		timeline int
		lsn      uint64
		want     bool
	}{
		{2, 0x100, true}, {2, 0x101, false}, {5, 1 << 32, true}, {5, 1<<32 + 1, false}, {9, 1 << 40, true},
		{3, 0x80, false}, {10, 0x80, false}, {1, 0x80, true}, {1, 0x101, false},
	} {
		if got := history.includes(c.timeline, c.lsn); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestTextParsersOnRandomInput(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	damage := func(text string) string {
		b := []byte(text)
		b[random.IntN(len(b))] = "019F/#- \t\n\x00"[random.IntN(11)]
		return string(b[:1+random.IntN(len(b))])
	}
	for range 2000 {
		first, second := random.Uint64(), random.Uint64()
		text := fmt.Sprintf("1\t%s\treason\n\n3\t%s\treason\n", formatLSN(first), formatLSN(second))
		history, err := parseHistory(7, text)
		if err != nil || !slices.Equal(history, timelineHistory{{1, 0, first}, {3, first, second}, {7, second, math.MaxUint64}}) {
			t.Fatalf("%q: %v, %v", text, history, err)
		}
		history, err = parseHistory(7, damage(text))
		if err == nil && (history.newest() != 7 || !slices.IsSortedFunc(history, func(a, b timelineSpan) int { return a.id - b.id })) {
			t.Fatalf("accepted %v", history)
		}
		text = fmt.Sprintf("START WAL LOCATION: %s (file 0)\nCHECKPOINT LOCATION: %s\n", formatLSN(first), formatLSN(second))
		points, err := recoveryPoints{}.withLabel(text)
		if err != nil || points != (recoveryPoints{redo: first, checkpoint: second, hasLabel: true}) {
			t.Fatalf("%q: %+v, %v", text, points, err)
		}
		if points, err = points.withLabel(damage(text)); err == nil && points.checkpoint == 0 {
			t.Fatal("accepted a label without a checkpoint")
		}
	}
}

func TestNewestTimeline(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/pg_wal", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"000000010000000000000009", "0000000A0000000000000003", "0000000B.history", "archive_status"} {
		if err := os.WriteFile(dir+"/pg_wal/"+name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := NewestTimeline(dir); got != 10 {
		t.Errorf("got timeline %d, want 10", got)
	}
}
