package gate

import (
	"maps"
	"slices"
	"time"
)

// MaxContact is the longest time for which one answer of a member may hold an
// owner's gate open. A heart that starts waits for as long as it may have answered
// before.
const MaxContact = time.Second

// AskEvery is how often an owner whose gate needs contact asks each member.
const AskEvery = 100 * time.Millisecond

// Orders are what a daemon has its own heart do. The heart goes on by them when the
// daemon is gone.
type Orders struct {
	At Moment `json:"at"` // when they were given: older ones count for nothing
	// Owner, Rev and Read are the record's owner and revision, and when the
	// transaction was sent that has shown them.
	Owner string `json:"owner"`
	Rev   int64  `json:"rev"`
	Read  Moment `json:"read"`
	// Who are the members that may hold the gate open, each answer For so long. None
	// may where the promise alone counts.
	Who []string      `json:"who,omitempty"`
	For time.Duration `json:"for,omitempty"`
	// Until is when an owner's heart is to ask no more.
	Until Moment `json:"until,omitzero"`
	// Close has the others close the record once nobody hears its owner.
	Close bool `json:"close,omitempty"`
}

// News is what a heart tells its daemon.
type News struct {
	// Follows is the At of the orders that it goes by, and Known says that it answers
	// others: it has been told of a record that was read after it had begun.
	Follows Moment `json:"follows"`
	Known   bool   `json:"known"`
	// Until is when the kernel shuts the owner's gate without another answer.
	Until Moment `json:"until,omitzero"`
	// Near are the members that answer.
	Near []string `json:"near,omitempty"`
	// Quiet is the revision of a record that all whom it names have closed, and which
	// nothing holds open any more.
	Quiet int64 `json:"quiet,omitempty"`
}

// Heart is what a member's heart remembers and decides. It does nothing itself: the
// program in package contact drives it, and so does the simulation. It is not safe
// for concurrent use.
//
// Three parts are in it. Each member answers an owner that asks to leave its gate
// open. The owner's heart asks. That of a candidate has the others close a record:
// whoever has closed one never holds its owner's gate open again, unless that owner
// commits another.
type Heart struct {
	self   string
	off    guards
	born   Moment
	orders Orders

	// As one who is asked.
	known  bool              // the record was read after this heart had begun
	closed int64             // it answers for newer records alone
	over   Moment            // when all is over that it has held open
	heard  map[string]Moment // when each member has asked anything last
	held   Moment            // when an owner has last asked to hold its gate open
	due    Moment            // when it was to look around next
	awake  Moment            // since when it has not been stopped itself

	// As owner.
	until       Moment
	first, last map[string]Moment // since when each member answers, and when it last did

	// As candidate, for the record in orders.
	quiet map[string]bool   // who has closed it, and holds nothing open
	again map[string]Moment // when to ask the others again
}

// NewHeart returns the heart of the member self, which remembers nothing.
func NewHeart(self string, now Moment) *Heart {
	return &Heart{self: self, born: now, over: now.Add(MaxContact + Margin(MaxContact)), due: now, awake: now,
		heard: map[string]Moment{}, first: map[string]Moment{}, last: map[string]Moment{},
		quiet: map[string]bool{}, again: map[string]Moment{}}
}

// Obey takes the daemon's orders.
func (h *Heart) Obey(o Orders) {
	if o.At.Mono < h.orders.At.Mono {
		return // of a daemon that is gone
	}
	if o.Rev != h.orders.Rev || o.Owner != h.orders.Owner {
		clear(h.quiet)
		clear(h.again)
	}
	h.orders = o
	// What was closed before this heart began was the present record or an older one.
	if !h.known && (o.Read.Mono >= h.born.Mono || !h.off.on(guardBoot)) {
		h.known = true
		if h.off.on(guardBoot) {
			h.closed = max(h.closed, o.Rev)
		}
	}
}

// stopped is how late a heart may be before it takes itself for one that was stopped:
// what it has not heard then says nothing of others.
const stopped = 150 * time.Millisecond

// Look must be called after each [Heart.Pause], and before anything that has come in
// is taken up.
func (h *Heart) Look(now Moment) {
	if now.Sub(h.due) >= stopped {
		h.awake = now
	}
	h.due = later(h.due, now)
}

// Due is when the heart was to look around next, if that is over, and now otherwise.
func (h *Heart) Due(now Moment) Moment {
	if h.due.Mono < now.Mono {
		return h.due
	}
	return now
}

const (
	// MeasureEvery is the pause of a heart that only measures.
	MeasureEvery = 500 * time.Millisecond
	// lookEvery is that of one which an owner has asked lately: it is to notice soon when
	// it was stopped itself.
	lookEvery = 250 * time.Millisecond
	// heardFor is for how long a member that an owner has asked stays attentive.
	heardFor = 10 * time.Second
)

// Pause is for how long there is nothing to do, if nothing comes in meanwhile. measures
// says that this heart measures all the time, as that of a data node does.
func (h *Heart) Pause(measures bool, now Moment) time.Duration {
	pause := time.Minute
	if measures {
		pause = MeasureEvery
	}
	if now.Sub(h.held) < heardFor {
		pause = min(pause, lookEvery)
	}
	if who, _ := h.Asks(now); len(who) > 0 {
		pause = AskEvery
	}
	if o := h.orders; o.Close && o.Owner != h.self && len(o.Who) > 0 && h.Quiet() == 0 {
		pause = min(pause, max(quietAfter(o.For)-h.silent(o.Owner, now), closeEvery))
	}
	h.due = now.Add(pause)
	return pause
}

// closeEvery is the pause while a record is being closed.
const closeEvery = 10 * time.Millisecond

// Heard notes that a member lives: it has asked something.
func (h *Heart) Heard(name string, now Moment) { h.heard[name] = now }

// Answer says whether this member holds the owner's gate open for d, by its record of
// that revision.
func (h *Heart) Answer(owner string, rev int64, d time.Duration, now Moment) bool {
	h.Heard(owner, now)
	h.held = now
	if !h.known || d <= 0 || d > MaxContact || (rev <= h.closed && h.off.on(guardClosed)) {
		return false
	}
	h.over = later(h.over, now.Add(d+Margin(d)))
	return true
}

// quietAfter is for how long an owner must not have been heard of before a record is
// closed: some of its questions have been lost then, and more than one.
func quietAfter(d time.Duration) time.Duration { return d * 6 / 10 }

// silent is for how long this member has not heard of an owner.
func (h *Heart) silent(owner string, now Moment) time.Duration {
	return now.Sub(later(later(h.heard[owner], h.awake), h.born))
}

// Close asks this member never again to hold a gate open by the owner's record of
// that revision. left is how long something may yet be open by what it has answered.
// It refuses while it hears of the owner, and right after its own start.
func (h *Heart) Close(owner string, rev int64, d time.Duration, now Moment) (left time.Duration, ok bool) {
	if !h.known || h.silent(owner, now) < quietAfter(d) {
		return 0, false
	}
	h.closed = max(h.closed, rev)
	if !h.off.on(guardOver) {
		return 0, true
	}
	return max(h.over.Sub(now), 0), true
}

// Asks says, on the owner's host, whom to ask now to leave its gate open.
func (h *Heart) Asks(now Moment) (who []string, o Orders) {
	o = h.orders
	if o.Owner != h.self || now.Mono >= o.Until.Mono {
		return nil, o
	}
	return o.Who, o
}

// Held takes a member's answer to a question sent at the moment sent, and returns
// until when the kernel is to leave the gate open by it. ok is false if that is
// nothing new.
func (h *Heart) Held(by string, sent Moment, d time.Duration, now Moment) (until Moment, ok bool) {
	if !h.off.on(guardAsked) {
		sent = now
	}
	until = sent.Add(d)
	if !slices.Contains(h.orders.Who, by) || h.orders.Owner != h.self || until.Mono <= max(h.until.Mono, now.Mono) {
		return h.until, false
	}
	return until, true
}

// Applied reports that the kernel leaves the gate open until then.
func (h *Heart) Applied(until Moment) { h.until = until }

// Until is what was applied last.
func (h *Heart) Until() Moment { return h.until }

// Answered notes that a member has answered, whatever it was asked.
func (h *Heart) Answered(by string, now Moment) {
	if now.Sub(h.last[by]) > nearFor {
		h.first[by] = now
	}
	h.last[by] = now
}

const (
	// nearFor is for how long a member must have answered, and how late it may be, to
	// be one whom a record names.
	nearFor = 2500 * time.Millisecond
	// nearMost is how many it names. All of them are needed to close it, and one is
	// enough to hold it open.
	nearMost = 3
)

// Near are the members that a record may name.
func (h *Heart) Near(now Moment) []string {
	var near []string
	for _, name := range slices.Sorted(maps.Keys(h.last)) {
		if now.Sub(h.last[name]) < nearFor && h.last[name].Sub(h.first[name]) >= nearFor && len(near) < nearMost {
			near = append(near, name)
		}
	}
	return near
}

// News is what the daemon is to know.
func (h *Heart) News(now Moment) News {
	return News{Follows: h.orders.At, Known: h.known, Until: h.until, Near: h.Near(now), Quiet: h.Quiet()}
}

// Closes says, on a candidate's host, whom to ask now to close the present record.
// This heart itself is asked here.
func (h *Heart) Closes(now Moment) (who []string, o Orders) {
	o = h.orders
	if !o.Close || o.Owner == h.self || len(o.Who) == 0 || h.silent(o.Owner, now) < quietAfter(o.For) {
		return nil, o
	}
	for _, name := range o.Who {
		if h.quiet[name] || now.Mono < h.again[name].Mono {
			continue
		}
		if name != h.self {
			h.again[name] = now.Add(askAgain)
			who = append(who, name)
		} else if left, ok := h.Close(o.Owner, o.Rev, o.For, now); ok {
			h.Closed(name, o.Rev, left, now)
		}
	}
	return who, o
}

// askAgain is when a question that was not answered is asked again.
const askAgain = 50 * time.Millisecond

// Closed takes a member's answer that it has closed the record of that revision, and
// holds nothing open after left.
func (h *Heart) Closed(by string, rev int64, left time.Duration, now Moment) {
	switch {
	case rev != h.orders.Rev:
	case left > 0: // its own clock decides, not this one
		h.again[by] = now.Add(left)
	default:
		h.quiet[by] = true
	}
}

// Quiet is the revision that all whom it names have closed, or 0.
func (h *Heart) Quiet() int64 {
	if len(h.orders.Who) == 0 || h.orders.Owner == h.self {
		return 0
	}
	some := slices.Collect(maps.Keys(h.quiet))
	if !h.off.on(guardAll) && len(some) > 0 {
		return h.orders.Rev
	}
	for _, name := range h.orders.Who {
		if !h.quiet[name] {
			return 0
		}
	}
	return h.orders.Rev
}
