package databases

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"pgha/api"
)

const (
	// lastingFailures is the number of consecutive failed probes of a database that makes a condition. A switchover causes fewer.
	lastingFailures = 3
	// revisitDelay is the time before a database is probed again, or first. Most databases of test suites are gone by then.
	revisitDelay = time.Minute
	// pooledRevisitDelay is longer, because the pooler keeps the connection for its password lookup for 3 s.
	pooledRevisitDelay = 5 * time.Minute
	// quickRetries is the number of failures after which a database is probed only every revisitDelay, to spare the server's log.
	quickRetries = 30
	// defaultDatabase is probed whenever no other is due, so that a fault of the whole server shows quickly.
	defaultDatabase = "postgres"
)

// probePlan chooses the databases to probe: at most two in a pass, however many there are.
type probePlan struct {
	primary   string // "" while no probe should run
	databases map[string]probeResult
}

type probeResult struct {
	at       time.Time
	failures int
	err      error
}

// restart forgets the failures, which concerned another primary.
func (p *probePlan) restart(primary string) {
	p.primary = primary
	for name, r := range p.databases {
		p.databases[name] = probeResult{at: r.at}
	}
}

func (p *probePlan) setDatabases(names []string, now time.Time) {
	next := make(map[string]probeResult, len(names))
	for _, name := range names {
		r, known := p.databases[name]
		if !known {
			r.at = now
		}
		next[name] = r
	}
	p.databases = next
}

// interval returns the time between passes. With or without the pooler, a failure is confirmed 30 s after the last success.
func (p *probePlan) interval(pooled bool) time.Duration {
	switch {
	case !pooled || len(p.databases) > int(pooledRevisitDelay/pooledProbeInterval):
		return probeInterval
	case p.oldest(func(r probeResult) bool { return r.failures > 0 }) != "":
		return pooledProbeInterval / 2
	}
	return pooledProbeInterval
}

// due returns the failing database and the working one that have waited longest.
func (p *probePlan) due(now time.Time, pooled bool) (names []string) {
	if p.primary == "" {
		return nil
	}
	delay := revisitDelay
	// Without defaultDatabase, the others must show a fault of the whole server. Its connection limit can block all password lookups.
	if _, probesDefault := p.databases[defaultDatabase]; pooled && probesDefault {
		delay = pooledRevisitDelay
	}
	// A database whose failure is not confirmed yet comes first. Otherwise none would be, if many fail.
	failing := p.oldest(func(r probeResult) bool { return r.failures == lastingFailures-1 })
	if failing == "" {
		failing = p.oldest(func(r probeResult) bool { return r.failures > 0 && r.failures < lastingFailures })
	}
	if failing == "" {
		failing = p.oldest(func(r probeResult) bool {
			return r.failures > 0 && (r.failures < quickRetries || now.Sub(r.at) >= revisitDelay)
		})
	}
	working := p.oldest(func(r probeResult) bool { return r.failures == 0 && now.Sub(r.at) >= delay })
	if r, exists := p.databases[defaultDatabase]; working == "" && exists && r.failures == 0 {
		working = defaultDatabase
	}
	return slices.DeleteFunc([]string{failing, working}, func(name string) bool { return name == "" })
}

func (p *probePlan) oldest(matches func(probeResult) bool) (oldest string) {
	for name, r := range p.databases {
		if matches(r) && (oldest == "" || r.at.Before(p.databases[oldest].at)) {
			oldest = name
		}
	}
	return oldest
}

// record stores the result of a probe. The end of one failure may end the others too, so they must be confirmed again.
func (p *probePlan) record(name string, err error, now time.Time) {
	before := p.databases[name]
	if err != nil {
		p.databases[name] = probeResult{at: now, failures: before.failures + 1, err: err}
		return
	}
	p.databases[name] = probeResult{at: now}
	if before.failures == 0 {
		return
	}
	for other, r := range p.databases {
		if r.failures > 0 && r.err.Error() == before.err.Error() {
			r.failures = min(r.failures, lastingFailures-1)
			p.databases[other] = r
		}
	}
}

// failure describes the lasting failures, or is nil.
func (p *probePlan) failure() error {
	failed := slices.DeleteFunc(slices.Sorted(maps.Keys(p.databases)), func(name string) bool {
		return p.databases[name].failures < lastingFailures
	})
	if len(failed) == 0 {
		return nil
	}
	cause := p.databases[failed[0]].err.Error()
	return fmt.Errorf("new sessions in %s fail through this node (%.300s)", api.Printable(formatDatabases(failed)), api.Printable(cause))
}
