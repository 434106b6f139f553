package activity

import (
	"cmp"
	"slices"
)

// waitGraph maps a session to the sessions that wait for it.
type waitGraph map[*Session][]*Session

// newWaitGraph also returns the set of waiters. It ignores blockers that are not in all: PostgreSQL's views are not one snapshot.
func newWaitGraph(all []*Session) (waitGraph, map[*Session]bool) {
	byPID, byName := map[int]*Session{}, map[string]*Session{}
	for _, s := range all {
		if s.PID == 0 {
			byName[s.Prepared] = s
		} else {
			byPID[s.PID] = s
		}
	}
	g, waiting := waitGraph{}, map[*Session]bool{}
	for _, s := range all {
		add := func(blocker *Session) {
			if blocker != nil && blocker != s {
				g[blocker], waiting[s] = append(g[blocker], s), true
			}
		}
		for _, pid := range s.BlockedBy {
			add(byPID[pid])
		}
		for _, name := range s.BlockedByPrepared {
			add(byName[name])
		}
	}
	return g, waiting
}

// walk visits the unseen waiters of root. It goes breadth-first, so that a long lock queue stays shallow.
func (g waitGraph) walk(root *Session, seen map[*Session]bool, visit func(blocker, waiter *Session)) {
	for queue := []*Session{root}; len(queue) > 0; queue = queue[1:] {
		for _, w := range g[queue[0]] {
			if !seen[w] {
				seen[w], queue = true, append(queue, w)
				visit(queue[0], w)
			}
		}
	}
}

// findRoots returns the sessions that wait for no other, and one member of each remaining cycle. It counts their waiters.
func findRoots(all []*Session, g waitGraph, waiting map[*Session]bool) (roots []*Session) {
	reached := map[*Session]bool{}
	for _, inCycle := range []bool{false, true} {
		for _, s := range all {
			if reached[s] || waiting[s] != inCycle {
				continue
			}
			waiters := map[*Session]bool{}
			g.walk(s, waiters, func(_, _ *Session) {})
			if inCycle && !waiters[s] {
				continue
			}
			delete(waiters, s)
			for w := range waiters {
				reached[w], s.BlocksSeconds = true, max(s.BlocksSeconds, w.LockWaitSeconds)
			}
			s.Blocks, s.Deadlock, roots = len(waiters), inCycle, append(roots, s)
		}
	}
	return roots
}

// arrange lists each session once: first the blockers, each followed by its waiters, then busy and idle sessions, oldest first.
func arrange(sessions []Session) []Session {
	all := make([]*Session, len(sessions))
	for i := range sessions {
		all[i] = &sessions[i]
	}
	rank := map[string]int{"idle": 1}
	slices.SortFunc(all, func(a, b *Session) int {
		return cmp.Or(rank[a.State]-rank[b.State], cmp.Compare(b.Seconds, a.Seconds), a.PID-b.PID)
	})
	g, waiting := newWaitGraph(all)
	roots := findRoots(all, g, waiting)
	slices.SortStableFunc(roots, func(a, b *Session) int { return b.Blocks - a.Blocks })
	children, placed := waitGraph{}, map[*Session]bool{}
	for _, root := range roots {
		placed[root] = true
	}
	out := make([]Session, 0, len(all))
	var list func(s *Session, depth int)
	list = func(s *Session, depth int) {
		s.Depth = depth
		out = append(out, *s)
		for _, child := range children[s] {
			list(child, depth+1)
		}
	}
	for _, root := range roots {
		g.walk(root, placed, func(blocker, waiter *Session) { children[blocker] = append(children[blocker], waiter) })
		list(root, 0)
	}
	return out
}
