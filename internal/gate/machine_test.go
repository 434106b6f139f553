package gate

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// owning returns the machine of an owner n1 that has just been answered a beat,
// and the view that it has.
func owning(state State, process Process) (*Machine, View, Moment) {
	m := NewMachine("n1", TimersOf("fast"), Moment{})
	now := Moment{Mono: time.Hour, Wall: int64(time.Hour)}
	v := View{Record: &Record{Owner: "n1", Epoch: 4, PromiseMS: 2300, State: state}, RecordRev: 8, Leader: "n1", Lease: 7, Timeline: 1}
	m.Local(Local{At: now, Process: process, Timeline: 1, PatroniUp: true})
	m.Done(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
	m.Done(Op{Kind: Beat, At: now, Put: *v.Record}, Result{Done: true, View: v}, nil, now)
	return m, v, now
}

func TestAdmit(t *testing.T) {
	shut := func(m *Machine, now Moment) { m.Applied(Want{Pass: Nobody}) }
	for _, c := range []struct {
		name string
		with func(m *Machine, now Moment)
		at   time.Duration // after the beat
		ok   bool
		why  string
	}{
		{"the owner, shut", shut, 0, true, "is the owner"},
		{"the owner, at the end of its promise", shut, 2299 * ms, true, "is the owner"},
		{"the owner, after its promise", shut, 2300 * ms, false, "no commit within the promise"},
		{"not known to be shut", func(*Machine, Moment) {}, 0, false, "not yet shut"},
		{"shut, and then told to open", func(m *Machine, now Moment) {
			shut(m, now)
			m.Applying(Want{Pass: AsReplica, Until: now.Add(time.Second), from: now})
		}, 0, false, "not yet shut"},
		{"shut, and then somebody else has changed the rules", func(m *Machine, now Moment) {
			shut(m, now)
			m.Applying(Want{Pass: Keep})
		}, 0, false, "not yet shut"},
		{"another has the leader key", func(m *Machine, now Moment) { shut(m, now); m.view.Leader = "n2" }, 0, false, "names n2"},
		{"PostgreSQL is gone", func(m *Machine, now Moment) {
			shut(m, now)
			m.Local(Local{At: now.Add(ms), Process: Gone})
		}, 0, false, "PostgreSQL is gone"},
		{"not promoted for long", shut, 9 * time.Second, false, "no commit within the promise"},
		{"it says that it is shut", func(m *Machine, now Moment) {
			shut(m, now)
			m.view.Record.State = Shut
			m.Done(Op{Kind: Read, At: now}, Result{View: m.view}, nil, now)
		}, 0, false, "no commit within the promise"},
		{"nothing is read yet", func(m *Machine, now Moment) { shut(m, now); m.viewed = false }, 0, false, "not been read"},
		{"another is the owner", func(m *Machine, now Moment) { shut(m, now); m.view.Record.Owner = "n2" }, 0, false, "n2 may still be open"},
		{"another is the owner and has the leader key", func(m *Machine, now Moment) {
			shut(m, now)
			m.view.Record.Owner, m.view.Leader = "n2", "n2"
		}, 0, false, "does not hold the leader key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, _, now := owning(Promoting, Recovery)
			c.with(m, now)
			ok, why := m.Admit(now.Add(c.at))
			if ok != c.ok || !strings.Contains(why, c.why) {
				t.Errorf("got %t, %q; want %t, %q", ok, why, c.ok, c.why)
			}
			if w := m.Want(now.Add(c.at)); ok && w.Pass != Nobody {
				t.Errorf("after the permission the kernel is to pass %s", w.Pass)
			}
		})
	}
}

func TestSwear(t *testing.T) {
	d := 2300 * ms
	// reads is a candidate n2 that has read the record of n1 every 100 ms for as
	// long, while it did not change.
	reads := func(since time.Duration) (*Machine, Moment) {
		m := NewMachine("n2", TimersOf("fast"), Moment{})
		v := View{Record: &Record{Owner: "n1", Epoch: 4, PromiseMS: 2300, State: Open}, RecordRev: 8, Leader: "n1"}
		now := Moment{Mono: time.Hour}
		for end := now.Mono + since; ; now = now.Add(100 * ms) {
			m.Done(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
			if now.Mono >= end {
				return m, now
			}
		}
	}
	for _, c := range []struct {
		name  string
		since time.Duration
		with  func(m *Machine, now Moment)
		owner string
		epoch uint64
		d     time.Duration
		why   string // "" = it promises
	}{
		{"the owner asks", 5 * time.Second, nil, "n1", 4, d, ""},
		{"nothing is known yet", 0, func(m *Machine, _ Moment) { m.viewed = false }, "n3", 1, d, ""},
		{"there is no record", 0, func(m *Machine, _ Moment) { m.view.Record = nil }, "n1", 4, d, ""},
		{"another owner", 0, nil, "n3", 4, d, "owned by n1 since epoch 4"},
		{"another epoch", 0, nil, "n1", 3, d, "owned by n1 since epoch 4"},
		{"this node itself is the owner", 0, func(m *Machine, _ Moment) { m.view.Record.Owner = "n2" }, "n1", 4, d, "owned by n2"},
		{"another owner, by a member that holds other data", 0, func(m *Machine, _ Moment) { m.Distrust("etcd differs") }, "n3", 4, d, ""},
		{"for a minute", 0, nil, "n1", 4, time.Minute, ""},
		{"for longer", 0, nil, "n1", 4, time.Minute + ms, "longer than any promise"},
		{"the owner has been silent for long, and here is a majority", agreeFor, nil, "n1", 4, d, "n1 has not committed for 30s"},
		{"not yet so long", agreeFor - 100*ms, nil, "n1", 4, d, ""},
		{"silent for long, and no quorum here either", agreeFor, func(m *Machine, now Moment) {
			m.Done(Op{Kind: Read, At: now}, Result{}, errNoAnswer, now)
		}, "n1", 4, d, ""},
		{"silent for long, and a quorum here of late", agreeFor, func(m *Machine, now Moment) {
			m.Done(Op{Kind: Read, At: now}, Result{}, errNoAnswer, now)
			m.Done(Op{Kind: Read, At: now}, Result{View: m.view}, nil, now)
		}, "n1", 4, d, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, now := reads(c.since)
			if c.with != nil {
				c.with(m, now)
			}
			err := m.Swear(c.owner, c.epoch, c.d, now)
			if c.why != "" {
				if err == nil || !strings.Contains(err.Error(), c.why) || m.observe(now).oath != 0 {
					t.Errorf("got %v and an oath of %s, want %q and none", err, m.observe(now).oath, c.why)
				}
				return
			}
			if want := c.d + Margin(c.d); err != nil || m.observe(now).oath != want {
				t.Errorf("got %v and an oath of %s, want %s", err, m.observe(now).oath, want)
			}
			if err := m.Swear(c.owner, c.epoch, time.Millisecond, now); err != nil || m.observe(now).oath < c.d {
				t.Errorf("a shorter oath replaces a longer one: %v, %s", err, m.observe(now).oath)
			}
		})
	}
}

// TestSworn: an agreement holds an open gate open, and opens none.
func TestSworn(t *testing.T) {
	m, _, now := owning(Open, Primary)
	m.Done(Op{Kind: Beat, At: now}, Result{}, errNoAnswer, now)
	asked := now.Add(2 * time.Second)
	d, ok := m.Asking(asked)
	if !ok || d != 2300*ms || m.Agreed(asked) {
		t.Fatalf("without a quorum the owner asks %t for %s, agreed %t", ok, d, m.Agreed(asked))
	}
	m.Sworn(asked, d, asked.Add(200*ms))
	if w := m.Want(asked.Add(200 * ms)); w.Pass != AsOwner || w.Until != asked.Add(d) || !m.Agreed(asked.Add(200*ms)) {
		t.Errorf("agreed by all, the kernel is to pass %s until %s after the question", w.Pass, w.Until.Sub(asked))
	}
	end := asked.Add(d)
	if _, ok := m.Asking(end); ok || m.Agreed(end) {
		t.Error("an owner asks, or counts on an agreement, whose gate has shut")
	}
	m.Sworn(asked.Add(d-ms), d, end)
	if w := m.Want(end); w.Pass != Keep || m.Agreed(end) {
		t.Errorf("an agreement that comes too late makes the kernel pass %s", w.Pass)
	}
}

// TestBeatThatFailed: an owner whose record has changed under it, by an earlier
// beat of its own that was carried out late, beats again at once.
func TestBeatThatFailed(t *testing.T) {
	m, v, now := owning(Open, Primary)
	now = now.Add(m.timers.Beat)
	op, why := m.Next(now)
	if op.Kind != Beat {
		t.Fatalf("the owner sends %q: %s", op.Kind, why)
	}
	late := *v.Record
	late.Seq++
	v.Record, v.RecordRev = &late, v.RecordRev+1
	now = now.Add(ms)
	m.Done(op, Result{View: v}, nil, now)
	op, why = m.Next(now)
	if op.Kind != Beat || *op.Record != v.RecordRev || op.Put.Seq != late.Seq+1 {
		t.Errorf("then it sends %q of seq %d: %s", op.Kind, op.Put.Seq, why)
	}
}

// TestDue: etcd is asked often only while something is not as it should be.
func TestDue(t *testing.T) {
	const often, beat = 100 * ms, 500 * ms
	lost := func(m *Machine, now Moment) {
		m.Done(Op{Kind: Read, At: now}, Result{}, errors.New("no majority"), now)
	}
	for _, c := range []struct {
		name    string
		owner   string
		state   State
		process Process
		with    func(m *Machine, now Moment)
		after   time.Duration
	}{
		{"an owner that serves", "n1", Open, Primary, nil, beat},
		{"an owner to be restarted", "n1", Open, Primary, func(m *Machine, _ Moment) { m.Extend(time.Minute) }, often},
		{"an owner without a majority", "n1", Open, Primary, lost, often},
		{"an owner that is promoted", "n1", Promoting, Recovery, nil, often},
		{"an owner without PostgreSQL", "n1", Open, Gone, nil, often},
		{"a replica", "n2", Open, Recovery, nil, beat + often},
		{"a replica without a majority", "n2", Open, Recovery, lost, often},
		{"a replica of an owner that has shut", "n2", Shut, Recovery, nil, often},
		{"a node that was cut off as a primary", "n2", Open, Primary, nil, often},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, v, now := owning(c.state, c.process)
			v.Record.Owner = c.owner
			if c.owner == m.self {
				m.beatAt = now
			}
			m.Done(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
			if c.with != nil {
				c.with(m, now)
			}
			if got := m.Due(now).Sub(now); got != c.after {
				t.Errorf("the next transaction goes out after %s, want %s", got, c.after)
			}
			late := now.Add(2 * beat) // and nothing has been heard since
			if got := m.Due(late).Sub(late); got != often {
				t.Errorf("later it goes out after %s, want %s", got, often)
			}
			if c.owner == m.self {
				return
			}
			over := now.Add(2300*ms + Margin(2300*ms))
			if got := m.Due(over.Add(-10 * ms)); got != over {
				t.Errorf("then it goes out %s after the promise is over, want 0", got.Sub(over))
			}
		})
	}
}

// TestWatched: only a plain beat, told of in time, spares a bystander its read.
func TestWatched(t *testing.T) {
	type news struct {
		Record
		rev   int64
		after time.Duration
	}
	for name, c := range map[string]struct {
		with   func(*Machine, *news)
		stands bool
	}{
		"the next beat":           {func(*Machine, *news) {}, true},
		"a later one":             {func(_ *Machine, n *news) { n.Seq, n.rev = 5, 20 }, true},
		"the one that was read":   {func(_ *Machine, n *news) { n.rev = 8 }, false},
		"an older one":            {func(_ *Machine, n *news) { n.rev = 7 }, false},
		"another owner":           {func(_ *Machine, n *news) { n.Owner = "n3" }, false},
		"another epoch":           {func(_ *Machine, n *news) { n.Epoch++ }, false},
		"a release":               {func(_ *Machine, n *news) { n.State = Shut }, false},
		"a longer promise":        {func(_ *Machine, n *news) { n.PromiseMS = 12000 }, false},
		"during a promotion":      {func(m *Machine, n *news) { m.view.Record.State, n.State = Promoting, Promoting }, false},
		"with contact":            {func(m *Machine, n *news) { m.view.Record.ContactMS, n.ContactMS = 600, 600 }, false},
		"its own":                 {func(m *Machine, n *news) { m.view.Record.Owner, n.Owner = "n1", "n1" }, false},
		"after this node slept":   {func(_ *Machine, n *news) { n.after = 2 * time.Second }, false},
		"long after a read":       {func(m *Machine, _ *news) { m.lastRead = m.lastRead.Add(-readEvery) }, false},
		"after a read that fails": {func(m *Machine, _ *news) { m.Done(Op{Kind: Read}, Result{}, errNoAnswer, m.seenAt) }, false},
		"beside a new heart":      {func(m *Machine, _ *news) { m.Heard(News{}, m.seenAt) }, false},
		"from a damaged member":   {func(m *Machine, _ *news) { m.Distrust("it differs") }, false},
		"before there was one":    {func(m *Machine, _ *news) { m.view.Record = nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, v, read := owning(Open, Recovery)
			v.Record.Owner = "n2"
			m.Heard(News{Known: true}, read)
			n := news{*v.Record, v.RecordRev + 1, m.timers.Beat}
			n.Seq++
			c.with(m, &n)
			now, seen, rev := read.Add(n.after), read, v.RecordRev
			if c.stands {
				seen, rev = now, n.rev
			}
			if got := m.Watched(n.Record, n.rev, now); got != c.stands || m.seenAt != seen || m.view.RecordRev != rev {
				t.Errorf("it stands for a read: %t; revision %d was seen %s ago", got, m.view.RecordRev, now.Sub(m.seenAt))
			}
			if o, ok := m.orders(now); ok && o.Read.Mono > read.Mono {
				t.Error("the heart is told of a read that there was not")
			}
		})
	}
}

// TestTriesAgain: an owner that has given up a promotion for the sake of others
// tries again when none of them has taken over.
func TestTriesAgain(t *testing.T) {
	m, v, now := owning(Promoting, Recovery)
	v.Successor = true
	kinds := map[Kind]time.Duration{}
	for begun := now; now.Sub(begun) < 7*m.timers.Help; now = now.Add(m.timers.Poll) {
		m.Local(Local{At: now, Process: Recovery, Timeline: 1, PatroniUp: true})
		m.Applied(m.Want(now))
		op, _ := m.Next(now)
		if op.Kind == None {
			continue
		}
		if op.Kind != Read {
			v.Record, v.RecordRev = &op.Put, v.RecordRev+1
		}
		if op.Kind == Release || len(kinds) > 0 {
			if _, seen := kinds[op.Kind]; !seen {
				kinds[op.Kind] = now.Sub(begun)
			}
		}
		m.Done(op, Result{Done: true, View: v}, nil, now)
	}
	if at := kinds[Release]; at < 3*m.timers.Help {
		t.Errorf("it gives up after %s", at)
	}
	if at := kinds[Beat]; at < 6*m.timers.Help || v.Record.State != Promoting {
		t.Errorf("it tries again after %s; the record says %s", at, v.Record.State)
	}
	if ok, why := m.Admit(now); !ok {
		t.Errorf("it is not admitted then: %s", why)
	}
}
