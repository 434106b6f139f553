package gate

import (
	"time"

	"golang.org/x/sys/unix"
)

// Instant is one reading of a host's clocks. Instants from different hosts or different boots are not comparable.
type Instant struct {
	// Mono is the monotonic time since an origin that is fixed until the next boot. All durations are computed from it.
	Mono time.Duration
	// Wall is the wall clock in Unix nanoseconds, read just before Mono. Its only purpose is a deadline that the kernel checks
	// for each packet, so that a process suspended between reading the clocks and writing to the kernel cannot open the gate too
	// late.
	Wall int64
}

// Add returns i advanced by d on both clocks.
func (i Instant) Add(d time.Duration) Instant {
	return Instant{Mono: i.Mono + d, Wall: i.Wall + int64(d)}
}

// Sub returns the time from o to i on the monotonic clock.
func (i Instant) Sub(o Instant) time.Duration { return i.Mono - o.Mono }

// Clock reads the host's clocks.
type Clock interface {
	Now() Instant
}

// SystemClock reads the host's clocks. It uses CLOCK_MONOTONIC_RAW, because CLOCK_MONOTONIC may run up to 8.3% fast or slow while
// chrony slews it.
type SystemClock struct{}

// Now implements Clock. It reads the wall clock first, so a suspension between the two readings makes the wall deadline early, never late.
func (SystemClock) Now() Instant {
	// nftables compares the deadline with the kernel's time, whatever a process has been made to see. Every kernel has both clocks.
	var wall, raw unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME, &wall)
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &raw)
	return Instant{Wall: wall.Nano(), Mono: time.Duration(raw.Nano())}
}
