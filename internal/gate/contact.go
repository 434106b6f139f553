package gate

import (
	"slices"
	"strings"
	"time"
)

// contact is the machine's part in the second lease: which members may hold this
// owner's gate open, and whether the kernel needs one of them.
//
// The order matters. The heart asks those members and nobody else, for so long that no
// answer of another is left; then the kernel needs an answer; only then does a record
// name them. A record without them must be committed before any of this may change.
type contact struct {
	news News
	who  []string      // whom the heart is to ask
	d    time.Duration // for how long an answer counts
	at   Moment        // when that was decided
	from Moment        // when the heart was first known to follow it
	last Orders        // that the heart was given
	// ends says that this daemon is about to end: the heart may be replaced with it.
	ends bool
	// needed says that the kernel is known to need an answer.
	needed bool
	// told says that a record that names them may have been committed.
	told bool
}

// Heard takes what this node's heart tells, and says whether it is worth a look at
// once.
func (m *Machine) Heard(n News, now Moment) bool {
	before := m.contact.news
	m.contact.news = n
	m.contact.choose(m.timers.Contact, now)
	if m.contact.from == (Moment{}) && n.Follows.Mono >= m.contact.at.Mono {
		m.contact.from = now
	}
	return n.Quiet != before.Quiet || !slices.Equal(n.Near, before.Near)
}

// choose says whom the heart is to ask, unless a record may name others.
func (c *contact) choose(d time.Duration, now Moment) {
	if !c.told && (c.d != d || !slices.Equal(c.who, c.news.Near)) {
		c.who, c.d, c.at, c.from = c.news.Near, d, now, Moment{}
	}
}

// Orders are what this node's heart is to be told now; ok is false if that is nothing
// new. Without any it goes on as before: a new daemon has none until it knows.
func (m *Machine) Orders(now Moment) (o Orders, ok bool) {
	m.contact.choose(m.timers.Contact, now) // the profile may have changed
	if o, ok = m.orders(now); !ok || (m.contact.news.Known && o.like(m.contact.last)) {
		return o, false
	}
	m.contact.last = o
	return o, true
}

// like says whether o asks for nothing else than before.
func (o Orders) like(before Orders) bool {
	same := o.Owner == before.Owner && o.For == before.For && o.Close == before.Close && slices.Equal(o.Who, before.Who)
	return same && (o.For == 0 || (o.Rev == before.Rev && o.Until == before.Until))
}

func (m *Machine) orders(now Moment) (Orders, bool) {
	if !m.viewed || m.distrust != "" || m.banned != "" || (m.owner() && m.lease == (Moment{}) && m.view.Record.State != Shut) {
		return Orders{}, false
	}
	o := Orders{At: now, Rev: m.view.RecordRev, Read: m.lastRead}
	r := m.view.Record
	switch {
	case r == nil:
	case m.owner():
		o.Owner, o.Until = r.Owner, m.lease
		if m.contact.d > 0 {
			o.Who, o.For = m.contact.who, m.contact.d
		}
	default:
		o.Owner, o.Close = r.Owner, m.quorum && !m.slept(now)
		o.Who, o.For = r.Near()
	}
	return o, true
}

// firm says whether contact holds the gate open for long enough that a commit can
// still come first.
func (c contact) firm(now Moment) bool { return c.news.Until.Sub(now) >= c.d/2 }

// mayNeed says whether the kernel may be told to need contact, for the next record
// to tell of.
func (m *Machine) mayNeed(now Moment) bool {
	c := m.contact
	if m.timers.Contact == 0 || c.d != m.timers.Contact || m.extend > 0 || c.ends || len(c.who) == 0 || !slices.Equal(c.who, c.news.Near) {
		return false
	}
	alone := c.from != (Moment{}) && now.Sub(c.from) >= c.d+Margin(c.d)
	return (alone || !m.off.on(guardNamed)) && c.firm(now)
}

// needs says whether the kernel must need contact, when this node's gate is open.
func (m *Machine) needs(now Moment) bool {
	return (m.contact.told && m.off.on(guardTied)) || m.mayNeed(now)
}

// tell writes into an owner's record what its gate needs.
func (m *Machine) tell(r *Record, now Moment) {
	if r.State == Open && m.mayNeed(now) && (m.contact.needed || !m.off.on(guardNeeds)) {
		r.ContactMS, r.Contact = m.contact.d.Milliseconds(), strings.Join(m.contact.who, ",")
	}
}

// Refused reports that the kernel has not done what w asked for. One that cannot ask for
// contact is to leave the gate open all the same, by the promise alone.
func (m *Machine) Refused(w Want) {
	if w.Contact {
		m.contact.from = Moment{}
	}
}

// contactFor is for how long yet another member holds the gate open, or why the promise
// alone does although the profile asks for more.
func (m *Machine) contactFor(now Moment) (left time.Duration, alone string) {
	c := m.contact
	switch {
	case c.told:
		return max(c.news.Until.Sub(now), time.Millisecond), ""
	case m.timers.Contact == 0:
	case c.news.Follows == (Moment{}):
		return 0, "this node's heart does not run yet"
	case len(c.news.Near) == 0:
		return 0, "no other member answers its heart"
	default:
		return 0, "contact with the others has just begun"
	}
	return 0, ""
}

// weak says whether a record without contact is wanted at once: commits go through,
// and the members named do not answer.
func (m *Machine) weak(now Moment) bool {
	return m.contact.told && !m.mayNeed(now)
}
