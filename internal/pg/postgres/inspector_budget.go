package postgres

import "time"

// passBudget is the most time that a budget saves up for one pass.
const passBudget = 2 * time.Second

// visitBudget bounds the number and the duration of visits, however many databases there are and however often a pass runs.
type visitBudget struct {
	period  time.Duration // in which passBudget is earned
	minCost time.Duration // of a visit

	left     time.Duration // negative after a long visit
	refilled time.Time
}

// newFirstVisitBudget allows 100 visits in 4 s. A node does not count as ready for a failover until it knows all its databases.
func newFirstVisitBudget() visitBudget {
	return visitBudget{period: 4 * time.Second, minCost: passBudget / 100}
}

// newRevisitBudget allows 60 visits and 6 s in a minute.
func newRevisitBudget() visitBudget {
	return visitBudget{period: 20 * time.Second, minCost: passBudget / 20}
}

func (b *visitBudget) refill(now time.Time) {
	earned := now.Sub(b.refilled) / (b.period / passBudget)
	b.left = min(b.left+earned, passBudget)
	b.refilled = now
}

func (b *visitBudget) spend(elapsed time.Duration) { b.left -= max(elapsed, b.minCost) }
