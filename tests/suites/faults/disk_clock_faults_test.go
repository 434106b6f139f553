//go:build full

package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

var diskFaults = []fault{
	{
		name: "wal-full", description: "the disk of the primary's PostgreSQL is full",
		expect: expectEither, minDuration: 20 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.fillDisk(r.primary, postgresVolume) },
	},
	{
		name: "replica-wal-full", description: "the disk of the replica's PostgreSQL is full",
		expect: expectNoFailover, minDuration: 20 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.fillDisk(r.replica, postgresVolume) },
	},
	{
		name: "etcd-full", description: "the disk of etcd on the primary's host is full",
		expect: expectEither, minDuration: 20 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.fillDisk(r.primary, etcdVolume) },
	},
	{
		name: "disk-stalled-1", description: "the disks of the primary's PostgreSQL and etcd stall for 1 s",
		expect: expectEither, minDuration: time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() { return r.stallDisks(time.Second, r.primary, postgresVolume, etcdVolume) },
	},
	{
		name: "disk-stalled-10", description: "the disks of the primary's PostgreSQL and etcd stall for 10 s",
		expect: expectEither, minDuration: 10 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.stallDisks(10*time.Second, r.primary, postgresVolume, etcdVolume) },
	},
	{
		name: "etcd-stalled-5", description: "the disk of the primary's etcd stalls for 5 s",
		expect: expectEither, minDuration: 5 * time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() { return r.stallDisks(5*time.Second, r.primary, etcdVolume) },
	},
	{
		name: "postgres-stalled-5", description: "the disk of the primary's PostgreSQL stalls for 5 s",
		expect: expectEither, minDuration: 5 * time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() { return r.stallDisks(5*time.Second, r.primary, postgresVolume) },
	},
	{
		name: "postgres-stalled-90", description: "the disk of the primary's PostgreSQL stalls for 90 s; other disks work",
		expect: expectFailover, minDuration: 90 * time.Second, maxGap: 85 * time.Second,
		inject: func(r *trial) func() { return r.stallDisks(90*time.Second, r.primary, postgresVolume) },
	},
}

// fillDisk fills a disk and returns a function that frees the space.
func (r *trial) fillDisk(host, path string) func() {
	r.Helper()
	undo, err := r.Host(host).FillDisk(path)
	r.must(err)
	return func() {
		r.must(undo())
		r.ensureDaemonRunning(host)
	}
}

// ensureDaemonRunning restarts the host's daemon if it has exited, as systemd would.
func (r *trial) ensureDaemonRunning(host string) {
	r.Helper()
	n, err := r.Host(host).SignalAll(isDaemon, 0)
	r.must(err)
	if n == 0 {
		r.Logf("pgha of %s has ended, and is started again", host)
		r.must(r.Bed.Run(r.Context(), host))
	}
}

// stallDisks blocks disk I/O for d. The returned function waits until the stall is over.
func (r *trial) stallDisks(d time.Duration, host string, paths ...string) func() {
	errs := make([]error, len(paths))
	var wg sync.WaitGroup
	for i, p := range paths {
		wg.Go(func() { errs[i] = r.Host(host).StallDisk(p, d) })
	}
	return func() {
		wg.Wait()
		for _, err := range errs {
			r.must(err)
		}
		r.ensureDaemonRunning(host)
	}
}

// clockFaults step the clock of Patroni, the only component whose decisions depend on wall-clock time. The clock is faked in
// Python because lab hosts share the machine's clock, which tests must not set. The gate's own tests cover the effect of a clock
// step on the kernel rules.
var clockFaults = []fault{
	{
		name: "clock-forward", description: "the clock of the primary's Patroni is set forward by 1 h",
		expect: expectNoFailover, minDuration: 20 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() { return r.shiftPatroniClock(r.primary, time.Hour) },
	},
	{
		name: "clock-back", description: "the clock of the primary's Patroni is set back by 1 h",
		expect: expectNoFailover, minDuration: 20 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() { return r.shiftPatroniClock(r.primary, -time.Hour) },
	},
	{
		name:        "clock-forward-then-lost",
		description: "Patroni's clocks on both data nodes are set forward by 1 h, and then the primary's host loses power",
		expect:      expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			heal := r.shiftPatroniClock(r.replica, time.Hour)
			r.shiftPatroniClock(r.primary, time.Hour)
			r.powerOff(r.primary)
			return func() {
				heal()
				r.powerOn(r.primary)
			}
		},
	},
	{
		name: "clock-set", description: "both data nodes' clocks change after PostgreSQL starts, then Patroni dies on both",
		expect: expectNoFailover, minDuration: 15 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() {
			for _, h := range dataHosts {
				r.backdatePostmasterStart(h, time.Hour)
				r.signal(h, isPatroni, syscall.SIGKILL)
			}
			return func() {}
		},
	},
}

// backdatePostmasterStart changes the start time in postmaster.pid so that it differs from the kernel's, as it does after a clock step.
func (r *trial) backdatePostmasterStart(host string, offset time.Duration) {
	r.Helper()
	paths, err := filepath.Glob(r.Host(host).Path(postgresVolume + "/*/data/postmaster.pid"))
	r.must(err)
	if len(paths) != 1 {
		r.Fatalf("pid files of %s: %v", host, paths)
	}
	data, err := os.ReadFile(paths[0])
	r.must(err)
	lines := strings.Split(string(data), "\n")
	at, err := strconv.ParseInt(lines[2], 10, 64)
	r.must(err)
	lines[2] = strconv.FormatInt(at-int64(offset.Seconds()), 10)
	r.must(os.WriteFile(paths[0], []byte(strings.Join(lines, "\n")), 0o600))
}

// pythonClockHook shifts Python's clock by the seconds in /run/lab-clock, if that file exists.
const pythonClockHook = `import time as _t, datetime as _d
_time = _t.time
def _offset():
    try:
        with open("/run/lab-clock") as f:
            return float(f.read())
    except (OSError, ValueError):
        return 0.0
_t.time = lambda: _time() + _offset()
_t.time_ns = lambda: int(_t.time() * 1e9)  # logging uses it from Python 3.13 on
class _datetime(_d.datetime):
    @classmethod
    def now(cls, tz=None):
        return cls.fromtimestamp(_t.time(), tz)
    @classmethod
    def utcnow(cls):
        return cls.utcfromtimestamp(_t.time())
_d.datetime = _datetime
`

// shiftPatroniClock restarts the host's Patroni with pythonClockHook and then shifts its clock. The restart does not count as
// part of the fault.
func (r *trial) shiftPatroniClock(host string, offset time.Duration) func() {
	r.Helper()
	ctx := timeoutContext(r.T, waitTimeout)
	r.must(os.WriteFile(r.Host(host).Path("/run/lab-hook.py"), []byte(pythonClockHook), 0o644))
	mountPoint, err := r.Host(host).Run(ctx, "sh", "-c", `p=$(python3 -c "import sitecustomize; print(sitecustomize.__file__)") && p=$(readlink -f "$p") && mount --bind /run/lab-hook.py "$p" && echo "$p"`)
	r.must(err)
	r.signal(host, isPatroni, syscall.SIGKILL)
	_, err = r.waitAllHealthy(ctx)
	r.must(err)
	r.must(os.WriteFile(r.Host(host).Path("/run/lab-clock"), fmt.Appendf(nil, "%f", offset.Seconds()), 0o644))
	r.injectedAt = r.history.Now()
	r.waitFor("Patroni's log to show its clock", func() error { return r.checkLogClockOffset(host, offset) })
	return func() {
		r.must(os.Remove(r.Host(host).Path("/run/lab-clock")))
		_, err := r.Host(host).Run(ctx, "umount", strings.TrimSpace(mountPoint))
		r.must(err)
		r.signal(host, isPatroni, syscall.SIGKILL)
	}
}

// checkLogClockOffset returns an error unless the last timestamp in a host's Patroni log is shifted by about offset.
func (r *trial) checkLogClockOffset(host string, offset time.Duration) error {
	data, err := os.ReadFile(r.Host(host).Path("/var/log/pgha/patroni.log"))
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	stamp, _, _ := strings.Cut(lines[len(lines)-1], ",")
	at, err := time.ParseInLocation(time.DateTime, stamp, time.Local)
	if err != nil {
		return err
	}
	if off := time.Until(at) - offset; off.Abs() > offset.Abs()/2 {
		return fmt.Errorf("its clock shows %s", stamp)
	}
	return nil
}
