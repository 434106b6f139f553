package drops

import (
	"math/rand/v2"
	"testing"
	"time"
)

// The scanner runs in the daemon, so no input may make it panic or loop.
func TestArbitraryInput(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	noise := func(size int) []byte {
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(random.Uint32()) >> random.IntN(16)
		}
		return data
	}
	pages, records := NewScanner(15, time.Time{}, ""), NewScanner(18, time.Time{}, "t")
	for range 2000 {
		pages.readPage(noise(pageSize))
		records.apply(decode(noise(random.IntN(300)), 14+random.IntN(5)))
		b := block{pageID: pageID{file: pgClass}, imageSize: random.IntN(300), dataSize: random.IntN(50), imageFlags: random.IntN(32)}
		b.image, b.data, b.holeOffset = noise(b.imageSize), noise(b.dataSize), random.IntN(300)
		for _, manager := range []int{managerHeap, managerTransaction} {
			records.apply(record{manager: manager, info: random.IntN(256), blocks: []block{b}, main: noise(random.IntN(40))})
		}
	}
	if found := pages.Drops(); len(found) > 0 {
		t.Errorf("records with wrong checksums gave %v", found)
	}
}
