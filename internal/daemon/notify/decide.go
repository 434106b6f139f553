package notify

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
)

const (
	outageDelay  = 30 * time.Second // longer than a failover
	problemDelay = 2 * time.Minute
	// clearDelay is how long a problem must be absent. A flapping condition counts as one lasting problem.
	clearDelay = 20 * time.Second
	// quietLimit is how long planned work can hold back a problem.
	quietLimit = time.Hour
	day        = 24 * time.Hour
	week       = 7 * day
	summaryAt  = 8 * time.Hour // after the start of Monday, UTC

	// keyOutage replaces the keys of all outage conditions, because the cause of one outage often changes.
	keyOutage  = "outage"
	keySummary = "summary"
)

// record is the last message about a problem, a failover or the summary.
type record struct {
	At   time.Time      `json:"at"`
	Open *api.Condition `json:"open,omitempty"` // set until the problem's end is sent
}

// history holds records by key. Data nodes exchange it directly, because etcd takes no write without a quorum.
type history map[string]record

// merge keeps the later record of each key.
func (h history) merge(other history) {
	for key, r := range other {
		if r.At.After(h[key].At) {
			h[key] = r
		}
	}
}

// forOlderNodes returns a copy without the fields for which version 0.6.0 would reject the whole exchange.
func (h history) forOlderNodes() history {
	out := history{}
	for key, r := range h {
		if r.Open != nil {
			open := *r.Open
			open.Reason, open.Involved, open.Command = "", "", ""
			r.Open = &open
		}
		out[key] = r
	}
	return out
}

func (h history) prune(now time.Time) {
	maps.DeleteFunc(h, func(_ string, r record) bool { return r.Open == nil && now.Sub(r.At) > 2*week })
}

// put supersedes the key's record, even one from a node whose clock is ahead.
func (h history) put(key string, now time.Time, open *api.Condition) {
	if last := h[key].At; !now.After(last) {
		now = last.Add(time.Millisecond)
	}
	h[key] = record{At: now, Open: open}
}

// datedKey names the record of one day's message. It serves while the usual record is dated in the future, which no merge can undo.
func datedKey(key string, at time.Time) string { return key + "/" + at.UTC().Format(time.DateOnly) }

func (h history) isSummaryDue(due time.Time) bool {
	_, sent := h[datedKey(keySummary, due)]
	return h[keySummary].At.Before(due) || h[keySummary].At.After(due.Add(week)) && !sent
}

func (h history) isReminderDue(key string, now time.Time) bool {
	_, sent := h[datedKey(kindReminder, now)]
	age := now.Sub(h[key].At)
	return h[key].Open != nil && (age >= day || age <= -day && !sent)
}

// observation is one node's view at the time status.At.
type observation struct {
	status             api.Status
	enabled            time.Time // when the first target was added
	started            time.Time // of this daemon
	clusterWork        bool      // an operation or a maintenance window is running
	nodeWork           []string  // nodes in maintenance or with a host event
	unsettled          []string  // nodes whose own conditions are unknown: unreachable, or just started
	drillFrom, drillTo time.Time
	drillFault         bool // a drill disturbs this node now
	emergencies        []emergency
}

func (o observation) serves() bool {
	return o.status.Health == api.Healthy || o.status.Health == api.Degraded
}

// isPlanned reports whether planned work explains c.
func (o observation) isPlanned(c api.Condition) bool {
	if c.Code.Info().Class == api.ClassRedundancy {
		return o.clusterWork || len(o.nodeWork) > 0
	}
	return c.Code.Info().Class == api.ClassRestart && (o.clusterWork || slices.Contains(o.nodeWork, c.Node))
}

// hides reports whether c could be missing from the status although it persists.
func (o observation) hides(c api.Condition) bool {
	if o.drillFault || !o.serves() || followsPrimary(c) && o.hasNewPrimary() {
		return true
	}
	class := c.Code.Info().Class
	if class == api.ClassRestart || class == api.ClassRedundancy {
		return o.status.Conditions.On(c.Node).Has(api.CodeMemberUnreachable)
	}
	return class != api.ClassOutage && slices.Contains(o.unsettled, c.Node)
}

func isOutage(c api.Condition) bool { return c.BlocksWrites || c.Code.Info().Class == api.ClassOutage }

// decideSender returns the primary if its daemon answers, and otherwise the first data node that does. Remote nodes come last.
func decideSender(s api.Status) (sender string) {
	remote := false
	for _, m := range s.Members {
		switch {
		case !m.Reachable || m.Role != cluster.RoleData:
		case m.Name == s.Leader:
			return m.Name
		case sender == "" || remote && !m.Remote || remote == m.Remote && m.Name < sender:
			sender, remote = m.Name, m.Remote
		}
	}
	return sender
}

// problem is a condition with the times at which this node saw it.
type problem struct {
	api.Condition
	active               bool
	ended                bool // visibly absent for clearDelay
	first, last, planned time.Time
}

func (p problem) isDue(now time.Time) bool {
	age := now.Sub(p.first)
	if isOutage(p.Condition) || disruptsClients(p.Condition) {
		return p.active && age >= outageDelay
	}
	return p.active && (age >= quietLimit || age >= problemDelay && !p.isExpected(now))
}

// isExpected reports whether planned work has explained the problem until recently.
func (p problem) isExpected(now time.Time) bool { return now.Sub(p.planned) < problemDelay }

func problemKey(c api.Condition) string {
	if c.Code.Info().Class == api.ClassOutage {
		return keyOutage
	}
	if followsPrimary(c) {
		return c.On("").Key()
	}
	return c.Key()
}

// track returns the problems after o, by key. A problem stays until it has been absent for recoveryLimit.
func track(before map[string]problem, o observation) map[string]problem {
	now, after := o.status.At, map[string]problem{}
	for key, p := range before {
		p.active = false
		if !p.ended && o.hides(p.Condition) {
			p.first, p.last = p.first.Add(now.Sub(p.last)), now // hidden time counts neither as present nor as absent
		}
		p.ended = now.Sub(p.last) >= clearDelay
		if now.Sub(p.last) < recoveryLimit {
			after[key] = p
		}
	}
	if o.drillFault { // the time until a problem is due starts after the fault
		return after
	}
	for _, c := range o.status.Conditions {
		key := problemKey(c)
		if key == keyOutage {
			c.Severity = api.SeverityCritical
		}
		p, known := after[key]
		if c.Severity == api.SeverityNote || p.active {
			continue
		}
		p.first = before[key].first
		if !known || p.ended {
			p = problem{first: now}
		}
		if o.isPlanned(c) {
			p.planned = now
		}
		c.Message, c.Remedy, c.Text = shorten(c.Message, maxLine), fitRemedy(c.Remedy), ""
		p.Condition, p.active, p.last = c, true, now
		after[key] = p
	}
	return after
}

// decision holds the messages that are due, and the history after they are queued.
type decision struct {
	messages []api.Notification
	sent     history
	ping     bool
}

// decideMessages is a pure function of the history, the tracked problems and the observation.
func decideMessages(sent history, problems map[string]problem, o observation) decision {
	s, d := o.status, decision{sent: history{}}
	d.sent.merge(sent)
	if decideSender(s) != s.SeenBy || o.drillFault {
		return d
	}
	if slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == s.SeenBy && m.Remote }) {
		// If only the link is cut, the active site still sends all other messages.
		problems = maps.Clone(problems)
		for key, p := range problems {
			p.active = p.active && key == keyOutage
			problems[key] = p
		}
		d.addProblems(problems, o)
		return d
	}
	if o.enabled.Sub(s.At) > clocks.Tolerance { // the target was added under a fast clock
		o.enabled = s.At.Add(-day)
	}
	d.addFailovers(o)
	d.addEmergencies(o)
	d.addProblems(problems, o)
	due := s.At.Add(-summaryAt).Truncate(week).Add(summaryAt) // Go's zero time is a Monday
	if o.serves() && o.enabled.Before(due) && d.sent.isSummaryDue(due) {
		d.sent.put(datedKey(keySummary, due), s.At, nil)
		d.sent.put(keySummary, s.At, nil)
		d.messages = append(d.messages, summaryMessage(s))
	}
	d.ping = o.serves() || o.clusterWork
	for _, r := range d.sent {
		d.ping = d.ping && r.Open == nil
	}
	return d
}

func (d *decision) addFailovers(o observation) {
	s := o.status
	if s.Gate == nil {
		return
	}
	drilled := false // a drill causes one failover, so a second one is real
	for _, f := range slices.Backward(s.Gate.Failovers) {
		key, end := fmt.Sprintf("failover/%d/%d", f.Epoch, f.At.Unix()), f.At.Add(f.Total())
		drill := !drilled && end.After(o.drillFrom) && !f.At.After(o.drillTo)
		drilled = drilled || drill
		_, known := d.sent[key]
		if known || f.IsSwitchover() && !drill || end.Before(o.enabled) || s.At.Sub(end) > day || s.SeenBy != f.To && !o.serves() {
			continue
		}
		d.sent.put(key, s.At, nil)
		d.messages = append(d.messages, failoverMessage(s, f, drill))
	}
}

// decideCurrent returns the conditions of a queued message that still hold, by the shared history and by this node's own view. wait
// is set if one of them is absent, but not yet for clearDelay.
func decideCurrent(queued api.Conditions, sent history, problems map[string]problem, o observation) (current api.Conditions, wait bool) {
	for _, c := range queued {
		r, recorded := sent[problemKey(c)]
		p, tracked := problems[problemKey(c)]
		switch {
		case recorded && r.Open == nil:
		case p.active || o.hides(c):
			current = append(current, c)
		case tracked && !p.ended:
			current = append(current, c)
			wait = true
		case recorded && decideSender(o.status) == o.status.SeenBy: // its incident lasts, and a relapse would send nothing
			current = append(current, c)
		}
	}
	return current, wait
}
