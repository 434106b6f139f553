package truncated

import (
	"math/rand/v2"
	"testing"
)

func TestLastVisible(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		page, want := make([]byte, pageSize), int64(-1)
		page[random.IntN(pageHeader)] = 0xFF
		for range random.IntN(4) {
			entry := random.Int64N(pagesPerMapPage)
			page[pageHeader+entry/4] |= byte(1+random.IntN(3)) << (entry % 4 * 2)
			want = max(want, entry)
		}
		if got, ok := lastVisible(page); ok != (want >= 0) || ok && got != want {
			t.Fatalf("got %d, %t, want %d", got, ok, want)
		}
		if got, ok := lastVisible(page[:random.IntN(pageHeader)]); ok {
			t.Fatalf("a short page has entry %d", got)
		}
	}
}
