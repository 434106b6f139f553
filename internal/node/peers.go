package node

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/neterr"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

const (
	// PeerTimeout bounds a request to a peer: a host that is down never responds.
	PeerTimeout = 1500 * time.Millisecond
	// reportTTL is how long a report counts as recent even if the peer has stopped responding.
	reportTTL = 5 * time.Second
)

// Peers fetches and caches the reports of the other members.
type Peers struct {
	n *Node
	// Client authenticates as this node and connects only to nodes of this cluster.
	Client *http.Client

	mu          sync.Mutex
	last        map[string]api.Report // by name; timestamps use the local clock
	deltaBase   map[string]api.Recent // base for the next incremental report
	unreachable map[string]bool       // the last request failed
	paths       map[string]*pathState // has the keys of unreachable
	diskNotices map[string]diskNotice // until another daemon of that member reports
	// archived is from the last report of a primary. After a switchover, that member's reports no longer have it.
	archived   string
	archivedAt time.Time

	evidence map[string]*api.Evidence // see LastEvidence

	clocks map[string]clockReading
	stated map[string]netip.Addr // see StatedAddresses
}

func (p *Peers) initClient() {
	p.Client = &http.Client{Transport: retryTransport{p.n, &http.Transport{
		// Certificate and CAs are read at each connection, so new ones are used at
		// once.
		DialTLSContext:      p.n.Certs.DialTLS(PeerTimeout, p.n.VerifyPeer),
		MaxIdleConnsPerHost: 2, IdleConnTimeout: 30 * time.Second,
		DisableCompression: true,
	}}}
}

// retryTransport resends a request if a reused connection closes without a response. Members close connections that are idle for
// a few seconds, which can race with a request. Each request also names this node's generation.
type retryTransport struct {
	n *Node
	*http.Transport
}

// RoundTrip implements [http.RoundTripper].
func (t retryTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header["Idempotency-Key"] = nil // enables retries; not sent
	t.n.addGenerationHeader(r)
	addProgressHeader(r)
	return t.Transport.RoundTrip(r)
}

// VerifyPeer accepts only node certificates of this cluster.
func (n *Node) VerifyPeer(id pki.Identity) error { return api.IsPeer(n.State.ClusterID, id) }

// Jobs refresh the cached reports. All nodes poll at the same instants, as far as their clocks agree, so a member can serve them
// all with one report. Other sites have their own job, so that a slow link does not delay the reports of this site.
func (p *Peers) Jobs() []schedule.Job {
	pace := func() time.Duration { return p.n.Pacer.Interval(ReportInterval) }
	var clockFault api.Code
	return []schedule.Job{{
		Name: "fetch reports", Every: ReportInterval.idle, Sooner: pace,
		Run: func(ctx context.Context) error {
			p.fetchAll(ctx, p.fetchIncremental, p.membersIn(false))
			clockFault = p.n.recordClockChange(clockFault)
			return nil
		},
		Stop: func() { p.Client.CloseIdleConnections() },
	}, {
		Name: "fetch reports of other sites", Every: ReportInterval.idle, Sooner: pace,
		While: func() bool { return len(p.membersIn(true)) > 0 },
		Run: func(ctx context.Context) error {
			p.fetchAll(ctx, p.fetchIncremental, p.membersIn(true))
			return nil
		},
	}, p.pathJob()}
}

// membersIn returns the members of the other sites, or those of this node's site.
func (p *Peers) membersIn(otherSites bool) (members []cluster.Member) {
	for _, m := range p.n.World().Members {
		if p.n.InOtherSite(m.Name) == otherSites {
			members = append(members, m)
		}
	}
	return members
}

// FetchReports returns the current reports of all other reachable members. A member that responded recently gets one retry: a
// busy host can miss a request, and decisions depend on the result.
func (p *Peers) FetchReports(ctx context.Context, members []cluster.Member) map[string]api.Report {
	recent := p.RecentReports()
	out := p.fetchAll(ctx, p.fetchFull, members)
	var missed []cluster.Member
	for _, m := range members {
		_, before := recent[m.Name]
		if _, now := out[m.Name]; before && !now {
			missed = append(missed, m)
		}
	}
	if len(missed) > 0 {
		maps.Copy(out, p.fetchAll(ctx, p.fetchFull, missed))
	}
	return out
}

func (p *Peers) fetchFull(ctx context.Context, m cluster.Member) (r api.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.n.TimeoutFor(m.Name, PeerTimeout))
	defer cancel()
	err = p.Call(ctx, http.MethodGet, m.APIAddr(), api.PathNode, nil, &r)
	return r, err
}

// fetchIncremental is a cheaper fetchFull that builds on the previous response.
func (p *Peers) fetchIncremental(ctx context.Context, m cluster.Member) (api.Report, error) {
	timeout := PeerTimeout
	if p.n.InOtherSite(m.Name) { // even if unreachable: this poll detects the member's return
		timeout += SiteDelay
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	p.mu.Lock()
	base := p.deltaBase[m.Name]
	p.mu.Unlock()
	var resp api.Recent
	if err := p.Call(ctx, http.MethodGet, m.APIAddr(), base.Next(), nil, &resp); err != nil {
		return api.Report{}, err
	}
	base = base.Then(resp)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deltaBase[m.Name] = base
	return base.Report, nil
}

func (p *Peers) fetchAll(
	ctx context.Context, fetch func(context.Context, cluster.Member) (api.Report, error), members []cluster.Member,
) map[string]api.Report {
	var wg sync.WaitGroup
	var mu sync.Mutex
	out := map[string]api.Report{}
	for _, m := range members {
		if m.Name == p.n.Config.Name {
			continue
		}
		wg.Go(func() {
			sent := time.Now()
			traced, isDataNode := traceDataNode(ctx, m.Name)
			r, err := fetch(traced, m)
			if err != nil {
				if errors.Is(err, cluster.ErrNoMember) {
					p.n.deps.OnNotMember()
				}
				p.probeClock(ctx, m, err)
				return // recorded as unreachable below
			}
			if isDataNode() {
				p.recordStatedAddress(m.Name, r.StatedAddr)
			}
			p.RecordClock(m.Name, sent, r.At)
			now := time.Now()
			r.ClockOffset, r.At = clockOffset(sent, r.At, now), now
			mu.Lock()
			out[m.Name] = p.n.withoutReplacedLeadership(r)
			mu.Unlock()
		})
	}
	wg.Wait()
	p.RecordReports(out)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		if _, ok := out[m.Name]; !ok && m.Name != p.n.Config.Name {
			p.recordAnswer(m.Name, false)
		}
	}
	return out
}

// RecordReports caches reports by member name and sets in each when the member's etcd last had a leader.
func (p *Peers) RecordReports(reports map[string]api.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, r := range reports {
		r.Etcd.LedAt = p.last[name].Etcd.LedAt
		if r.Etcd.HasLeader || r.Etcd.LedAt.IsZero() {
			r.Etcd.LedAt = r.At
		}
		if r.Postgres.Archive != nil && r.At.After(p.archivedAt) {
			p.archived, p.archivedAt = r.Postgres.Archive.Last, r.At
		}
		reports[name], p.last[name] = r, r
		p.recordEvidence(name, r.Postgres)
		p.recordAnswer(name, true)
		p.n.rememberRepository(name, r.Repository)
		if !r.Started.Equal(p.diskNotices[name].Started) {
			delete(p.diskNotices, name)
		}
	}
}

// Unreachable returns the members that did not answer the last request.
func (p *Peers) Unreachable() (silent []cluster.Member) {
	members := p.n.World().Members
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		if p.unreachable[m.Name] {
			silent = append(silent, m)
		}
	}
	return silent
}

// UnreachableCount returns the number of members that did not answer the last request.
func (p *Peers) UnreachableCount() int { return len(p.Unreachable()) }

// clockOffset returns the smallest possible offset of a peer's clock that read remote between the local times sent and received.
// Positive means ahead.
func clockOffset(sent, remote, received time.Time) time.Duration {
	switch {
	case remote.After(received):
		return remote.Sub(received)
	case remote.Before(sent):
		return remote.Sub(sent)
	}
	return 0
}

// RecentReports returns the cached reports of the members that responded recently.
func (p *Peers) RecentReports() map[string]api.Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string]api.Report{}
	for name, r := range p.last {
		if age := time.Since(r.At); age < reportTTL || age < reportTTL+ReportInterval.idle && !p.unreachable[name] {
			out[name] = r
		}
	}
	return out
}

// LastReport returns a member's last report regardless of age, or the zero value.
func (p *Peers) LastReport(name string) api.Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last[name]
}

// recordEvidence ignores the report of a stopped or starting server, which says nothing about the commits that it has acknowledged.
func (p *Peers) recordEvidence(name string, r api.PostgresReport) {
	isInspected := r.Evidence != nil && r.Evidence.Looked
	if !isInspected && r.Role != api.Primary {
		return
	}
	if p.evidence == nil {
		p.evidence = map[string]*api.Evidence{}
	}
	p.evidence[name] = r.Evidence
}

// LastEvidence returns the settings with which a member's PostgreSQL last ran, or nil. A reboot of that member does not clear them.
func (p *Peers) LastEvidence(name string) *api.Evidence {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.evidence[name]
}

// LastArchivedWAL returns the newest WAL file that the last primary among the peers reported as archived, or "".
func (p *Peers) LastArchivedWAL() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var newest api.Report
	for _, r := range p.last {
		if r.Postgres.Archive != nil && r.At.After(newest.At) {
			newest = r
		}
	}
	switch {
	case time.Since(p.archivedAt) < archivedTTL:
		return p.archived
	case newest.Postgres.Archive == nil:
		return ""
	}
	return newest.Postgres.Archive.Last
}

// archivedTTL covers a switchover. An older position may predate a restore, which moves the WAL position back.
const archivedTTL = 2 * time.Minute

const peerRetryDelay = 250 * time.Millisecond

// callWithRetry is like Call but tolerates a restart of the member's API. It retries only if no connection was established and
// the member responded recently. See also [retryTransport].
func (p *Peers) callWithRetry(ctx context.Context, m cluster.Member, method, path string, in, out any) error {
	for start := time.Now(); ; {
		var connected atomic.Bool
		traceCtx := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
		err := p.Call(traceCtx, method, m.APIAddr(), path, in, out)
		_, recent := p.RecentReports()[m.Name]
		if err == nil || connected.Load() || !recent || time.Since(start) > reportTTL || !poll.Sleep(ctx, peerRetryDelay) {
			return err
		}
	}
}

// Call sends a request to a peer's API. An error response becomes a *cluster.Error.
func (p *Peers) Call(ctx context.Context, method, addr, path string, in, out any) error {
	return p.Describe(addr, api.Call(ctx, p.Client, method, "https://"+addr+path, in, out))
}

// Describe names the member in the error of a failed connection to its API.
func (p *Peers) Describe(addr string, err error) error {
	if err == nil {
		return nil
	}
	name := addr
	for _, m := range p.n.World().Members {
		if m.APIAddr() == addr {
			name = m.Name
		}
	}
	return neterr.Describe("pgha on "+name, err)
}

// WithLastReports adds the last report of each member that does not answer.
func (p *Peers) WithLastReports(reports map[string]api.Report) map[string]api.Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := maps.Clone(p.last)
	maps.Copy(all, reports)
	return all
}
