package planner

import (
	"context"
	"slices"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/locate"
)

// In the middle of a long period with a wrong clock, the WAL looks ordinary. The primary therefore records such periods in etcd.

const (
	// KeyMisdated is the etcd key of these periods, relative to the cluster prefix.
	KeyMisdated = "misdated-commits"
	// misdatedInterval is the time between two looks at the clock. The edges of a period show in the WAL itself.
	misdatedInterval = 5 * time.Second
	// maxMisdatedPeriods bounds the stored list.
	maxMisdatedPeriods = 100
)

// misdatedPeriod is a period, in the majority's time, in which the primary's clock was ahead by Offset.
type misdatedPeriod struct {
	From   time.Time     `json:"from"`
	To     time.Time     `json:"to"`
	Offset time.Duration `json:"offset"`
}

type misdatedPeriods []misdatedPeriod

// with returns the periods after another observation of a wrong clock.
func (periods misdatedPeriods) with(now time.Time, offset time.Duration) misdatedPeriods {
	periods = slices.Clone(periods)
	if len(periods) > 0 {
		last := &periods[len(periods)-1]
		if now.Sub(last.To).Abs() < 3*misdatedInterval && (offset-last.Offset).Abs() < locate.MaxDisorder {
			last.To = now
			return periods
		}
	}
	periods = append(periods, misdatedPeriod{From: now, To: now, Offset: offset})
	return periods[max(0, len(periods)-maxMisdatedPeriods):]
}

// offsetAt returns how far the primary's clock was ahead at a time, or 0 if it is not known to have been wrong.
func (periods misdatedPeriods) offsetAt(at time.Time) time.Duration {
	for _, p := range periods {
		if !at.Before(p.From) && !at.After(p.To) {
			return p.Offset
		}
	}
	return 0
}

// MisdatedJob records the periods in which the primary's clock is wrong.
func (p *Planner) MisdatedJob() schedule.Job {
	return schedule.Job{
		Name: "record wrong dates of commits", While: p.n.AdmitsWriters, Every: misdatedInterval, WaitFirst: true, Run: p.recordMisdated,
	}
}

// recordMisdated begins or extends a period if this node's clock is wrong.
func (p *Planner) recordMisdated(ctx context.Context) error {
	survey, self := p.n.Clocks(), p.n.Config.Name
	verdict := survey.Decide(self)
	if verdict.State != clocks.Wrong {
		return nil
	}
	all, revision, err := p.misdated.Fetch(ctx)
	if err == nil {
		err = p.misdated.Put(ctx, all.with(verdict.Correct(survey.Times[self]).UTC(), verdict.Offset), revision, nil)
	}
	if err != nil && ctx.Err() == nil {
		p.n.Log.Warn("cannot record that commits have wrong dates", "err", err)
	}
	return nil // a backoff would leave holes in the period
}

// Load reads the recorded periods of a wrong clock. Each reconcile pass calls it.
func (p *Planner) Load(ctx context.Context, store *cluster.Reader) error {
	_, err := p.misdated.Read(ctx, store)
	return err
}
