package faults

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// LostRows returns the IDs of acknowledged rows that are not present on the final primary.
func LostRows(ops []Op, present map[int64]bool) []int64 {
	var lost []int64
	for _, op := range ops {
		if op.Kind == Append && op.Outcome == Acknowledged && !present[op.ID] {
			lost = append(lost, op.ID)
		}
	}
	return lost
}

// CheckLostTail returns an error unless the lost rows are the last ones that an asynchronous primary acknowledged. No lost row
// may have been acknowledged before since, or before a surviving row was sent to the same primary.
func CheckLostTail(ops []Op, lost []int64, since time.Duration) error {
	missing := map[int64]bool{}
	for _, id := range lost {
		missing[id] = true
	}
	lastSurviving := map[int]Op{} // by timeline
	for _, op := range ops {
		if op.Kind == Append && op.Outcome == Acknowledged && !missing[op.ID] && op.Invoke >= lastSurviving[op.Timeline].Invoke {
			lastSurviving[op.Timeline] = op
		}
	}
	for _, op := range ops {
		later := lastSurviving[op.Timeline]
		switch {
		case op.Kind != Append || !missing[op.ID]:
		case op.Return < since:
			return fmt.Errorf("row %d is lost, and was acknowledged %s before anything could be", op.ID, since-op.Return)
		case op.Return < later.Invoke:
			return fmt.Errorf("row %d is lost, and row %d is not, which was sent %s after that was acknowledged",
				op.ID, later.ID, later.Invoke-op.Return)
		}
	}
	return nil
}

// UnexpectedRows returns the IDs of rows that are present although they were refused. Any such row means that the recorded
// outcomes are unreliable.
func UnexpectedRows(ops []Op, present map[int64]bool) []int64 {
	var unexpected []int64
	for _, op := range ops {
		if op.Kind == Append && op.Outcome == Refused && present[op.ID] {
			unexpected = append(unexpected, op.ID)
		}
	}
	return unexpected
}

// PrimaryTerm is the period in which one server accepted writes on one timeline.
type PrimaryTerm struct {
	Server   string
	Timeline int
	// FirstAck is the earliest return of an acknowledged write, and LastCall the latest call. The server was primary by FirstAck
	// and still primary after LastCall.
	FirstAck, LastCall time.Duration
}

// PrimaryTerms returns the terms in timeline order. It returns an error on split-brain: two servers wrote on one timeline, or two
// terms overlap. Concurrent writes have no known order and do not count as an overlap.
func PrimaryTerms(ops []Op) ([]PrimaryTerm, error) {
	byTimeline := map[int]*PrimaryTerm{}
	var terms []*PrimaryTerm
	for _, op := range ops {
		if op.Outcome != Acknowledged || op.Timeline == 0 {
			continue
		}
		term := byTimeline[op.Timeline]
		switch {
		case term == nil:
			term = &PrimaryTerm{Server: op.Server, Timeline: op.Timeline, FirstAck: op.Return, LastCall: op.Invoke}
			byTimeline[op.Timeline] = term
			terms = append(terms, term)
		case term.Server != op.Server:
			return nil, fmt.Errorf("both %s and %s took writes on timeline %d", term.Server, op.Server, op.Timeline)
		}
		term.FirstAck, term.LastCall = min(term.FirstAck, op.Return), max(term.LastCall, op.Invoke)
	}
	slices.SortFunc(terms, func(a, b *PrimaryTerm) int { return cmp.Compare(a.Timeline, b.Timeline) })
	var out []PrimaryTerm
	for i, term := range terms {
		for _, later := range terms[i+1:] {
			if term.LastCall > later.FirstAck {
				return nil, fmt.Errorf("%s took a write on timeline %d that was sent %s after %s had acknowledged one on timeline %d",
					term.Server, term.Timeline, term.LastCall-later.FirstAck, later.Server, later.Timeline)
			}
		}
		out = append(out, *term)
	}
	return out, nil
}

// LongestWriteGap returns the length and start of the longest period between since and end in which no row was acknowledged
// through HAProxy.
func LongestWriteGap(ops []Op, since, end time.Duration) (longest, from time.Duration) {
	acks := []time.Duration{since}
	for _, op := range ops {
		if op.Routed && op.Kind == Append && op.Outcome == Acknowledged && op.Return > since && op.Return < end {
			acks = append(acks, op.Return)
		}
	}
	slices.Sort(acks)
	for i, at := range acks {
		next := end
		if i+1 < len(acks) {
			next = acks[i+1]
		}
		if next-at > longest {
			longest, from = next-at, at
		}
	}
	return longest, from
}

// CheckFencing verifies from captured packets that each gate closed before the next opened. Once the next primary has
// acknowledged a write, the old primary must send no payload to the sessions of its term. Later sessions are ignored because the
// old primary may serve reads as a replica; PrimaryTerms checks that it accepts no writes.
func CheckFencing(terms []PrimaryTerm, sent map[string][]Packet) error {
	for i, old := range terms {
		if i+1 == len(terms) || terms[i+1].Server == old.Server {
			continue
		}
		next := terms[i+1]
		oldSessions := map[session]bool{}
		for _, p := range sent[old.Server] {
			switch {
			case p.SYN: // a new session, even if the client's port is reused
				delete(oldSessions, p.session())
			case p.At <= old.LastCall:
				oldSessions[p.session()] = true
			case p.At <= next.FirstAck: // early enough, or sent to readers as a replica
			case oldSessions[p.session()]:
				return fmt.Errorf("%s, primary on timeline %d, sent %d bytes from port %d to %s by %s, %s after %s had acknowledged a write on timeline %d",
					old.Server, old.Timeline, p.Bytes, p.From.Port(), p.To, p.Link, p.At-next.FirstAck, next.Server, next.Timeline)
			}
		}
	}
	return nil
}
