package datacheck

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

func TestFilenodeMapChecksum(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for i := range 2000 {
		entries := []int{62, 64}[i%2]
		data := binary.NativeEndian.AppendUint32(nil, 0x592717)
		for range 1 + 2*entries {
			data = binary.NativeEndian.AppendUint32(data, random.Uint32())
		}
		data = binary.NativeEndian.AppendUint32(data, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
		covered := len(data)
		data = append(data, make([]byte, max(512-covered, 0))...)
		if !isValidFilenodeMap(data) || isValidFilenodeMap(data[:random.IntN(len(data))]) {
			t.Fatalf("%x is refused, or a part of it is accepted", data)
		}
		data[random.IntN(covered)] ^= 1 << random.IntN(8)
		if isValidFilenodeMap(data) {
			t.Fatalf("%x is accepted with a changed bit", data)
		}
	}
}
