package pgprogress

import (
	"time"

	"pgha/internal/base/procstat"
)

// promotionSampleInterval is longer than a usual promotion, which therefore pays for no sample.
const promotionSampleInterval = 300 * time.Millisecond

// Promotion follows the disk activity of the startup process, which syncs pg_wal for each recycled segment that it deletes. Other
// processes do not count: a restartpoint must not hide a promotion that hangs. The zero value is ready for use.
type Promotion struct {
	roles     roleCache
	startup   procstat.Meter
	sampledAt time.Time
}

// Advanced reports whether the startup process has worked since the previous sample. It may be called at any rate.
func (p *Promotion) Advanced(postmasterPID int, now time.Time) bool {
	if p.sampledAt.IsZero() {
		p.sampledAt, p.startup = now, procstat.Meter{IgnoresCachedReads: true}
	}
	if now.Sub(p.sampledAt) < promotionSampleInterval {
		return false
	}
	p.sampledAt = now
	return p.startup.Sample(p.roles.groupChildren(postmasterPID)["startup"]).Advanced
}
