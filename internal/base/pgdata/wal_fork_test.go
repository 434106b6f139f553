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

func TestChangedDatabaseIsDecodedAfterAnyImage(t *testing.T) {
	const version14, version17 = 0xD10D, 0xD116
	images := []struct {
		magic  uint16
		header []byte
	}{
		{version17, nil}, {version17, []byte{0, 0, 0, 0, 0x03}}, {version17, []byte{0, 0, 0, 0, 0x12}},
		{version17, []byte{0, 0, 0, 0, 0x13, 0, 0}}, {version14, []byte{0, 0, 0, 0, 0x05}}, {version14, []byte{0, 0, 0, 0, 0x07, 0, 0}},
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		image, want := images[random.IntN(len(images))], random.Uint32()
		block := slices.Concat([]byte{byte(random.IntN(33)), byte(min(len(image.header), 1) << 4), 0, 0}, image.header)
		for _, field := range []uint32{random.Uint32(), want, random.Uint32()} {
			block = binary.NativeEndian.AppendUint32(block, field)
		}
		record := walRecord{0: 200, 17: 10}
		copy(record[recordHeader:], block)
		if got, ok := record.changedDatabase(image.magic); got != want || !ok {
			t.Fatalf("%+v: got %d, %v, want %d", image, got, ok, want)
		}
	}
}
