package node

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

const (
	// AskTimeout bounds a question to a peer: a host that is gone answers nothing.
	AskTimeout = 1500 * time.Millisecond
	// seenFresh is how long a peer's answer counts as lately, also if it does not answer
	// any more.
	seenFresh = 5 * time.Second
)

// Peers asks the other members for their reports and remembers the answers.
type Peers struct {
	n *Node
	// Client proves who this node is, and speaks to the members of its cluster alone.
	Client *http.Client

	mu     sync.Mutex
	last   map[string]api.Report // by name, with the time of this node's clock
	recent map[string]api.Recent // the last answers of that kind, which the next ones build on
	silent map[string]bool       // who has not answered when asked last
	// archived is from the last report of a primary. After a switchover, that member's reports no longer have it.
	archived   string
	archivedAt time.Time
}

func (p *Peers) connect() {
	p.Client = &http.Client{Transport: repeatable{&http.Transport{
		// Certificate and CAs are read at each connection, so new ones are used at
		// once.
		DialTLSContext:      p.n.Certs.DialTLS(AskTimeout, p.n.IsPeer),
		MaxIdleConnsPerHost: 2, IdleConnTimeout: 30 * time.Second,
		DisableCompression: true,
	}}}
}

// repeatable has a request sent again if a connection that was kept ends without an answer: a
// member closes one that has brought no request for seconds, and one may be on its way just then.
type repeatable struct{ *http.Transport }

// RoundTrip implements [http.RoundTripper].
func (t repeatable) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header["Idempotency-Key"] = nil // tells the transport so, and is not sent
	return t.Transport.RoundTrip(r)
}

// IsPeer accepts the node certificates of this cluster only.
func (n *Node) IsPeer(id pki.Identity) error { return api.IsPeer(n.State.ClusterID, id) }

// Loop keeps the answers fresh for the decisions that need them. All nodes ask at the
// same moments, as far as their clocks agree: one report of a member then serves them all.
func (p *Peers) Loop(ctx context.Context) error {
	defer p.Client.CloseIdleConnections()
	for {
		p.askFor(ctx, p.recentOf, p.n.World().Members)
		if !p.n.Pace.Turn(ctx, Reports) {
			return nil
		}
	}
}

// Ask returns the reports of all members that answer now, but this one. Who has answered
// lately is asked twice: on a busy host one question may be missed, and decisions follow.
func (p *Peers) Ask(ctx context.Context, members []cluster.Member) map[string]api.Report {
	lately := p.Lately()
	out := p.askFor(ctx, p.reportOf, members)
	var missed []cluster.Member
	for _, m := range members {
		_, before := lately[m.Name]
		if _, now := out[m.Name]; before && !now {
			missed = append(missed, m)
		}
	}
	if len(missed) > 0 {
		maps.Copy(out, p.askFor(ctx, p.reportOf, missed))
	}
	return out
}

// reportOf asks a member for its report of this moment.
func (p *Peers) reportOf(ctx context.Context, m cluster.Member) (r api.Report, err error) {
	err = p.Call(ctx, http.MethodGet, m.APIAddr(), api.PathNode, nil, &r)
	return r, err
}

// recentOf asks it for one that costs less.
func (p *Peers) recentOf(ctx context.Context, m cluster.Member) (api.Report, error) {
	p.mu.Lock()
	has := p.recent[m.Name]
	p.mu.Unlock()
	var answer api.Recent
	if err := p.Call(ctx, http.MethodGet, m.APIAddr(), has.Next(), nil, &answer); err != nil {
		return api.Report{}, err
	}
	has = has.Then(answer)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent[m.Name] = has
	return has.Report, nil
}

func (p *Peers) askFor(ctx context.Context, ask func(context.Context, cluster.Member) (api.Report, error), members []cluster.Member) map[string]api.Report {
	var wg sync.WaitGroup
	var mu sync.Mutex
	out := map[string]api.Report{}
	for _, m := range members {
		if m.Name == p.n.Config.Name {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, AskTimeout)
			defer cancel()
			asked := time.Now()
			r, err := ask(ctx, m)
			if err != nil {
				if errors.Is(err, cluster.ErrNoMember) {
					p.n.host.Stranger()
				}
				return // no answer is the answer
			}
			now := time.Now()
			r.ClockOffset, r.At = clockOffset(asked, r.At, now), now
			mu.Lock()
			out[m.Name] = r
			mu.Unlock()
		})
	}
	wg.Wait()
	p.Heard(out)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		if _, ok := out[m.Name]; !ok && m.Name != p.n.Config.Name {
			p.silent[m.Name] = true
		}
	}
	return out
}

// Heard remembers what members have answered, by name, and notes in it since when their
// etcd has no leader.
func (p *Peers) Heard(answers map[string]api.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, r := range answers {
		if r.Etcd.LedAt = p.last[name].Etcd.LedAt; r.Etcd.HasLeader || r.Etcd.LedAt.IsZero() {
			r.Etcd.LedAt = r.At
		}
		if r.Postgres.Archive != nil && r.At.After(p.archivedAt) {
			p.archived, p.archivedAt = r.Postgres.Archive.Last, r.At
		}
		answers[name], p.last[name] = r, r
		delete(p.silent, name)
	}
}

// Silent is how many members have not answered when they were asked last.
func (p *Peers) Silent() (n int) {
	members := p.n.World().Members
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		if p.silent[m.Name] {
			n++
		}
	}
	return n
}

// clockOffset is how far a clock is ahead at least that showed theirs at some time
// between two of this node's.
func clockOffset(asked, theirs, answered time.Time) time.Duration {
	switch {
	case theirs.After(answered):
		return theirs.Sub(answered)
	case theirs.Before(asked):
		return theirs.Sub(asked)
	}
	return 0
}

// Lately returns the answers of those who have answered lately.
func (p *Peers) Lately() map[string]api.Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string]api.Report{}
	for name, r := range p.last {
		if age := time.Since(r.At); age < seenFresh || age < seenFresh+Reports.quiet && !p.silent[name] {
			out[name] = r
		}
	}
	return out
}

// Last returns the last answer of a member, however old it is; without any its time is zero.
func (p *Peers) Last(name string) api.Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last[name]
}

// Archived names the newest WAL file that the last primary among the others was known to
// have archived; "" if none was.
func (p *Peers) Archived() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var newest api.Report
	for _, r := range p.last {
		if r.Postgres.Archive != nil && r.At.After(newest.At) {
			newest = r
		}
	}
	switch {
	case time.Since(p.archivedAt) < archivedFresh:
		return p.archived
	case newest.Postgres.Archive == nil:
		return ""
	}
	return newest.Postgres.Archive.Last
}

// archivedFresh covers a switchover. An older position may predate a restore, which moves the WAL position back.
const archivedFresh = 2 * time.Minute

// again is the pause before a member is called again that could not be reached.
const again = 250 * time.Millisecond

// reach is Call for a member that may just be starting its API anew. It is tried again for as
// long as the member has answered lately, and only where it has heard nothing. Beside that,
// see [repeatable].
func (p *Peers) reach(ctx context.Context, m cluster.Member, method, path string, in, out any) error {
	for began := time.Now(); ; {
		var met atomic.Bool
		try := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { met.Store(true) }})
		err := p.Call(try, method, m.APIAddr(), path, in, out)
		_, lately := p.Lately()[m.Name]
		if err == nil || met.Load() || !lately || time.Since(began) > seenFresh || !Sleep(ctx, again) {
			return err
		}
	}
}

// Call speaks to a peer's API; an error answer becomes a *cluster.Error.
func (p *Peers) Call(ctx context.Context, method, addr, path string, in, out any) error {
	return api.Call(ctx, p.Client, method, "https://"+addr+path, in, out)
}
