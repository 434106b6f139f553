package pgdata

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTruncationIsDecodedAfterAnyHeaders(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	optional := func(header ...byte) []byte { return header[:len(header)*random.IntN(2)] }
	for range 200 {
		fields := []uint32{random.Uint32(), random.Uint32(), random.Uint32(), random.Uint32(), random.Uint32N(8)}
		data := slices.Concat(optional(253, 1, 0), optional(252, 9, 9, 9, 9), []byte{255, 20})
		for _, field := range fields {
			data = binary.NativeEndian.AppendUint32(data, field)
		}
		record := walRecord{16: 0x21, 17: 2}
		copy(record[recordHeader:], data)
		key, pages, ok := record.truncation()
		if key != RelationKey(fields[2], fields[3]) || pages != int64(fields[0]) || ok != (fields[4]%2 == 1) {
			t.Fatalf("%v: got %s, %d, %v", fields, key, pages, ok)
		}
	}
}
