package gate

import (
	"slices"
	"testing"
	"time"
)

var noon = Moment{Mono: time.Hour, Wall: int64(time.Hour)}

// TestHeartAnswers: when a member holds an owner's gate open, and when it closes a
// record.
func TestHeartAnswers(t *testing.T) {
	const c = 600 * ms
	over := c + Margin(c)
	// n2 has begun two seconds ago, and knows the record 40.
	heart := func() *Heart {
		h := NewHeart("n2", noon.Add(-2*time.Second))
		h.Obey(Orders{At: noon.Add(-time.Second), Owner: "n1", Rev: 40, Read: noon.Add(-time.Second)})
		h.closed, h.due = 30, noon // it has looked around all the time
		return h
	}
	asked := func(ago time.Duration) func(h *Heart) {
		return func(h *Heart) { h.Answer("n1", 40, c, noon.Add(-ago)) }
	}
	for _, tc := range []struct {
		name   string
		with   func(h *Heart)
		rev    int64
		d      time.Duration
		yes    bool          // to an owner that asks by rev for d
		closes bool          // to a candidate that asks for it
		left   time.Duration // then
	}{
		{"a newer record", func(*Heart) {}, 40, c, true, true, 0},
		{"one that it has closed", func(h *Heart) { h.Close("n1", 40, c, noon) }, 40, c, false, true, 0},
		{"one after that", func(h *Heart) { h.Close("n1", 40, c, noon) }, 41, c, true, true, 0},
		{"one before that", func(h *Heart) { h.Close("n1", 40, c, noon) }, 39, c, false, true, 0},
		{"a late question to close an older one opens nothing", func(h *Heart) { h.Close("n1", 40, c, noon); h.Close("n1", 35, c, noon) }, 40, c, false, true, 0},
		{"the longest time", func(*Heart) {}, 40, MaxContact, true, true, 0},
		{"a longer one", func(*Heart) {}, 40, MaxContact + 1, false, true, 0},
		{"no time", func(*Heart) {}, 40, 0, false, true, 0},
		{"the owner was heard just now", asked(359 * ms), 40, c, true, false, 0},
		{"the owner was heard a while ago", asked(360 * ms), 40, c, true, true, over - 360*ms},
		{"what it answered is just over", asked(over), 40, c, true, true, 0},
		{"another owner was heard just now", func(h *Heart) { h.Answer("n3", 40, c, noon) }, 40, c, true, true, over},
		{"it has just been stopped itself", func(h *Heart) { h.Look(noon.Add(stopped)) }, 40, c, true, false, 0},
		{"it has begun and read nothing", func(h *Heart) {
			*h = *NewHeart("n2", noon.Add(-time.Second))
			h.due = noon
		}, 40, c, false, false, 0},
		{"it has begun, and the record was read before", func(h *Heart) {
			*h = *NewHeart("n2", noon.Add(-time.Second))
			h.due = noon
			h.Obey(Orders{At: noon, Rev: 40, Read: noon.Add(-time.Second - 1)})
		}, 41, c, false, false, 0},
		{"it has begun, and may have closed the present record", func(h *Heart) {
			*h = *NewHeart("n2", noon.Add(-time.Second))
			h.due = noon
			h.Obey(Orders{At: noon, Rev: 40, Read: noon.Add(-time.Second)})
		}, 40, c, false, true, MaxContact + Margin(MaxContact) - time.Second},
		{"it has begun, and there is a newer record", func(h *Heart) {
			*h = *NewHeart("n2", noon.Add(-time.Second))
			h.due = noon
			h.Obey(Orders{At: noon, Rev: 40, Read: noon.Add(-time.Second)})
		}, 41, c, true, true, MaxContact + Margin(MaxContact) - time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := heart()
			tc.with(h)
			if left, ok := h.Close("n1", 1, c, h.due); ok != tc.closes || left != tc.left {
				t.Errorf("closes: %t, %s left; want %t, %s", ok, left, tc.closes, tc.left)
			}
			if got := h.Answer("n1", tc.rev, tc.d, h.due); got != tc.yes {
				t.Errorf("answers %t, want %t", got, tc.yes)
			}
		})
	}
}

// TestHeartAsks: whom the heart of an owner asks, and what an answer is worth.
func TestHeartAsks(t *testing.T) {
	orders := Orders{At: noon, Owner: "n1", Rev: 40, Read: noon, Who: []string{"n2", "w"}, For: 600 * ms, Until: noon.Add(2 * time.Second)}
	for _, tc := range []struct {
		name  string
		with  func(o *Orders)
		asks  bool
		by    string
		sent  time.Duration // after noon
		now   time.Duration
		until time.Duration // 0 = the answer is worth nothing
	}{
		{"an answer counts from before the question", func(*Orders) {}, true, "w", 0, 50 * ms, 600 * ms},
		{"one that comes too late", func(*Orders) {}, true, "w", 0, 600 * ms, 0},
		{"one of a member that it was not to ask", func(*Orders) {}, true, "n3", 0, 50 * ms, 0},
		{"another is the owner", func(o *Orders) { o.Owner = "n2" }, false, "w", 0, 50 * ms, 0},
		{"its daemon has been gone for a promise", func(*Orders) {}, false, "w", 2 * time.Second, 2050 * ms, 2600 * ms},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h, o := NewHeart("n1", noon.Add(-time.Minute)), orders
			tc.with(&o)
			h.Obey(o)
			h.Obey(Orders{At: noon.Add(-1), Owner: "n3"}) // of an older daemon, and late
			if who, _ := h.Asks(noon.Add(tc.sent)); (len(who) > 0) != tc.asks {
				t.Errorf("asks %v, want that to be %t", who, tc.asks)
			}
			until, ok := h.Held(tc.by, noon.Add(tc.sent), o.For, noon.Add(tc.now))
			if ok != (tc.until > 0) || ok && until != noon.Add(tc.until) {
				t.Errorf("the gate is open until %s after, %t; want %s", until.Sub(noon), ok, tc.until)
			}
		})
	}
}

// TestHeartCloses: a record is closed once all whom it names have said so, with
// nothing left.
func TestHeartCloses(t *testing.T) {
	h := NewHeart("n2", noon.Add(-time.Minute))
	h.Obey(Orders{At: noon, Owner: "n1", Rev: 40, Read: noon, Who: []string{"n2", "w"}, For: 600 * ms, Close: true})
	h.closed, h.due = 39, noon
	h.Answer("n1", 40, 600*ms, noon)
	step := func(after time.Duration, ask []string, quiet int64) {
		t.Helper()
		h.due = noon.Add(after)
		if who, _ := h.Closes(noon.Add(after)); !slices.Equal(who, ask) {
			t.Errorf("after %s it asks %v, want %v", after, who, ask)
		}
		if got := h.Quiet(); got != quiet {
			t.Errorf("after %s the record %d is closed, want %d", after, got, quiet)
		}
	}
	step(359*ms, nil, 0)
	step(360*ms, []string{"w"}, 0)
	step(380*ms, nil, 0)
	step(410*ms, []string{"w"}, 0) // no answer came
	h.Closed("w", 40, 100*ms, noon.Add(411*ms))
	step(510*ms, nil, 0)
	step(511*ms, []string{"w"}, 0)
	h.Closed("w", 40, 0, noon.Add(512*ms))
	step(715*ms, nil, 0) // its own answer is not over
	step(716*ms, nil, 40)
	h.Obey(Orders{At: noon.Add(717 * ms), Owner: "n1", Rev: 41, Read: noon, Who: []string{"n2", "w"}, For: 600 * ms, Close: true})
	h.Closed("w", 40, 0, noon.Add(718*ms)) // late
	step(718*ms, []string{"w"}, 0)
}

// TestContact: when an owner's record tells of contact, and when the kernel needs it.
func TestContact(t *testing.T) {
	near := []string{"n2", "w"}
	for _, tc := range []struct {
		name  string
		with  func(m *Machine, now Moment)
		needs bool // the kernel
		tells bool // the record
	}{
		{"all is well", func(*Machine, Moment) {}, true, true},
		{"another profile", func(m *Machine, _ Moment) { m.SetTimers(TimersOf("fast")) }, false, false},
		{"nobody answers", func(m *Machine, now Moment) { m.Heard(News{Follows: now, Known: true}, now) }, false, false},
		{"no heart", func(m *Machine, now Moment) { m.Heard(News{}, now) }, false, false},
		{"the last answer is too old for a commit to come first", func(m *Machine, now Moment) { m.contact.news.Until = now.Add(300*ms - 1) }, false, false},
		{"it is just young enough", func(m *Machine, now Moment) { m.contact.news.Until = now.Add(300 * ms) }, true, true},
		{"the heart does not follow yet", func(m *Machine, _ Moment) { m.contact.from = Moment{} }, false, false},
		{"another may still hold the gate open", func(m *Machine, now Moment) { m.contact.from = now.Add(-716*ms + 1) }, false, false},
		{"it has just ended", func(m *Machine, now Moment) { m.contact.from = now.Add(-716 * ms) }, true, true},
		{"the kernel does not need it yet", func(m *Machine, _ Moment) { m.contact.needed = false }, true, false},
		{"the kernel was asked for something else", func(m *Machine, now Moment) { m.Applying(Want{Pass: Keep}) }, true, false},
		{"the kernel has refused", func(m *Machine, now Moment) { m.Refused(Want{Pass: AsOwner, Contact: true}) }, false, false},
		{"a longer promise is wanted", func(m *Machine, _ Moment) { m.Extend(12 * time.Second) }, false, false},
		{"it was given, and the daemon lives on", func(m *Machine, _ Moment) {
			m.Extend(12 * time.Second)
			m.extend = 0
			m.GoOn()
		}, true, true},
		{"a record that tells of it may have been committed, and nobody answers", func(m *Machine, now Moment) {
			m.contact.told = true
			m.Heard(News{Follows: now, Known: true}, now)
		}, true, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m, _, now := owning(Open, Primary)
			m.SetTimers(TimersOf("instant"))
			m.Heard(News{Follows: now, Known: true, Near: near}, now)
			later := now.Add(time.Second)
			m.Heard(News{Follows: now, Known: true, Near: near, Until: later.Add(550 * ms)}, later)
			m.Applied(Want{Pass: AsOwner, Contact: true, Until: m.lease})
			tc.with(m, later)
			if w := m.Want(later); w.Pass != AsOwner || w.Contact != tc.needs {
				t.Errorf("the kernel is to pass %s, with contact %t; want %t", w.Pass, w.Contact, tc.needs)
			}
			op, why := m.Next(later)
			if op.Kind != Beat {
				t.Fatalf("the owner sends %q: %s", op.Kind, why)
			}
			want := ""
			if tc.tells {
				want = "n2,w"
			}
			if op.Put.Contact != want || (op.Put.ContactMS == 600) != tc.tells {
				t.Errorf("the record names %q for %d ms, want %q", op.Put.Contact, op.Put.ContactMS, want)
			}
		})
	}
}

// TestContactEnds: once a record may tell of contact, the kernel needs it until one
// without it is committed.
func TestContactEnds(t *testing.T) {
	m, v, now := owning(Open, Primary)
	m.contact.told = true
	beat := Op{Kind: Beat, At: now, Put: *v.Record}
	for _, step := range []struct {
		name string
		do   func()
		want bool
	}{
		{"a beat without an answer", func() { m.Done(beat, Result{}, errNoAnswer, now) }, true},
		{"a read", func() { m.Done(Op{Kind: Read, At: now}, Result{View: v}, nil, now) }, true},
		{"a beat that something else came before", func() { m.Done(beat, Result{View: v}, nil, now) }, true},
		{"a beat", func() { m.Done(beat, Result{Done: true, View: v}, nil, now) }, false},
	} {
		if step.do(); m.Want(now).Contact != step.want {
			t.Errorf("after %s the kernel needs contact: %t", step.name, !step.want)
		}
	}
}
