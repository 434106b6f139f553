package warm

import "time"

const (
	sustainedPages = 256 // per second: 2 MB
	minReadCost    = 8   // pages; allows 32 short reads per second
)

// readBudget lets a replica fill its memory once at full speed, and then limits it to sustainedPages. The primary's cache never
// settles if the database is much larger than memory. Reads over the budget are skipped, not delayed, so that the next round
// starts on time with the most used pages.
type readBudget struct {
	spent    int // pages
	refilled time.Time
}

// refill credits the time since its last call.
func (b *readBudget) refill(now time.Time) {
	b.spent = int(max(0, float64(b.spent)-now.Sub(b.refilled).Seconds()*sustainedPages))
	b.refilled = now
}

// take charges one read of this many pages, or returns false if capacity pages are spent.
func (b *readBudget) take(pages, capacity int) bool {
	if b.spent >= capacity {
		return false
	}
	b.spent += max(pages, minReadCost)
	return true
}
