package pace

import (
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// goodLatency is the time in which an idle cloud disk answers. A disk that is as fast during a turn has delayed no client.
const goodLatency = 2 * time.Millisecond

// disks is a set of device numbers.
type disks map[uint64]bool

func findDisks(dirs []string) disks {
	found := disks{}
	for _, dir := range dirs {
		var stat unix.Stat_t
		if unix.Stat(dir, &stat) == nil {
			found[stat.Dev] = true
		}
	}
	return found
}

// counter has the completed reads and writes of one disk, and the sum of their durations.
type counter struct {
	requests int64
	waited   time.Duration
}

// counters are indexed by device number.
type counters map[uint64]counter

func (d disks) readCounters() counters {
	table, _ := os.ReadFile("/proc/diskstats") // without it, work runs at full speed
	return d.parseCounters(string(table))
}

// parseCounters returns the counters of all disks of the host if d has none, as with ZFS and Btrfs.
func (d disks) parseCounters(table string) counters {
	const major, minor, reads, readMillis, writes, writeMillis = 0, 1, 3, 6, 7, 10
	own, all := counters{}, counters{}
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) <= writeMillis {
			continue
		}
		number := func(column int) int64 {
			n, _ := strconv.ParseInt(fields[column], 10, 64)
			return n
		}
		device := unix.Mkdev(uint32(number(major)), uint32(number(minor)))
		all[device] = counter{number(reads) + number(writes), time.Duration(number(readMillis)+number(writeMillis)) * time.Millisecond}
		if d[device] {
			own[device] = all[device]
		}
	}
	if len(own) == 0 {
		return all
	}
	return own
}

// lossSince estimates how much of the elapsed time a client has lost who sends one request after another to the slowest disk.
func (c counters) lossSince(before counters, elapsed time.Duration) (lost time.Duration) {
	for device, old := range before {
		needed := time.Duration(c[device].requests-old.requests) * goodLatency
		waited := c[device].waited - old.waited
		if needed > 0 && waited > needed { // not so after a counter has wrapped around
			busy := min(waited, elapsed)
			lost = max(lost, time.Duration(float64(busy)*float64(waited-needed)/float64(waited)))
		}
	}
	return lost
}
