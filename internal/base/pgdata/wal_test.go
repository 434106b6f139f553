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

	"pgha/internal/base/wal"
)

const testSegmentSize = 2 * WALPageSize

// randomWAL returns WAL that starts at position 0, and the end of each record. Many records end near the end of a page, so that the
// next header is split.
func randomWAL(random *rand.Rand) (stream []byte, ends []uint64) {
	order := binary.NativeEndian
	pad := func(unit uint64) {
		stream = append(stream, make([]byte, int(roundUp(uint64(len(stream)), unit))-len(stream))...)
	}
	startPage := func(remaining int) {
		if len(stream)%WALPageSize != 0 {
			return
		}
		header := make([]byte, shortPageHeader)
		if len(stream)%testSegmentSize == 0 {
			header = make([]byte, longPageHeader)
		}
		order.PutUint64(header[8:], uint64(len(stream)))
		order.PutUint32(header[16:], uint32(remaining))
		stream = append(stream, header...)
	}
	previous := 0
	for range 12 {
		startPage(0)
		lengths := []int{0, random.IntN(200), random.IntN(5 * WALPageSize), WALPageSize - len(stream)%WALPageSize - random.IntN(32)}
		record := make([]byte, max(recordHeader, lengths[random.IntN(len(lengths))]))
		order.PutUint32(record, uint32(len(record)))
		order.PutUint64(record[8:], uint64(previous))
		unit := uint64(8)
		if len(record) == recordHeader {
			record[16], unit = xlogSwitch, testSegmentSize
		}
		order.PutUint32(record[20:], crc32.Checksum(slices.Concat(record[recordHeader:], record[:20]), crc32.MakeTable(crc32.Castagnoli)))
		previous = len(stream)
		for i, b := range record {
			startPage(len(record) - i)
			stream = append(stream, b)
		}
		pad(unit)
		ends = append(ends, uint64(len(stream)))
	}
	pad(testSegmentSize)
	return stream, ends
}

func TestReaderOnRandomWAL(t *testing.T) {
	for seed := range uint64(60) {
		random, dir := rand.New(rand.NewPCG(seed, 1)), t.TempDir()
		stream, ends := randomWAL(random)
		if err := os.Mkdir(dir+"/pg_wal", 0o700); err != nil {
			t.Fatal(err)
		}
		write := func() {
			for i, segment := range slices.Collect(slices.Chunk(stream, testSegmentSize)) {
				if err := os.WriteFile(fmt.Sprintf("%s/pg_wal/00000001%016X", dir, i), segment, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		expect := func(end uint64, limit time.Duration, want bool) {
			t.Helper()
			r := walReader{dir: dir, history: wal.History{{ID: 1, End: math.MaxUint64}}, segmentSize: testSegmentSize}
			r.deadline = time.Now().Add(limit)
			defer r.close()
			if err := r.readRange(longPageHeader, end); (err == nil) != want {
				t.Fatalf("seed %d, up to %s within %s: %v", seed, wal.FormatLSN(end), limit, err)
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
			stream[end+i] = byte(random.Uint32())
		}
		write()
		expect(end, time.Hour, true)
		expect(last, time.Hour, false)
	}
}

func TestLabelOnRandomInput(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	damage := func(text string) string {
		b := []byte(text)
		b[random.IntN(len(b))] = "019F/#- \t\n\x00"[random.IntN(11)]
		return string(b[:1+random.IntN(len(b))])
	}
	for range 2000 {
		first, second := random.Uint64(), random.Uint64()
		text := fmt.Sprintf("START WAL LOCATION: %s (file 0)\nCHECKPOINT LOCATION: %s\n", wal.FormatLSN(first), wal.FormatLSN(second))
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
