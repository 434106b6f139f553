package notify

import (
	"slices"
	"time"

	"pgha/api"
)

const (
	// recoveryLimit is how long the end of a problem waits for the rest of its incident, such as a replica that catches up.
	recoveryLimit = 5 * time.Minute
	// outageRecoveryLimit applies instead to an outage, whose end is urgent news.
	outageRecoveryLimit = time.Minute
)

// addProblems groups the problems again in each round. The history has one record for each condition, which older versions can read.
func (d *decision) addProblems(problems map[string]problem, o observation) {
	add := func(kind string, conditions api.Conditions) {
		if len(conditions) > 0 {
			d.messages = append(d.messages, o.markDrill(conditionsMessage(o.status, kind, conditions)))
		}
	}
	add(kindResolved, d.sent.closeEnded(problems, o)) // first, so that a consequence that outlasts its cause is news at once
	news, reminders := d.sent.openDue(problems, o)
	add(kindProblem, news)
	add(kindReminder, reminders)
}

// openDue records and returns the problems to report. The first one that is due takes the rest of its incident along.
func (h history) openDue(problems map[string]problem, o observation) (news, reminders api.Conditions) {
	now, remind := o.status.At, false
	present := map[string]api.Condition{}
	for key, p := range problems {
		if p.isDue(now) || p.active && !p.isExpected(now) {
			present[key] = p.Condition
		}
		remind = remind || p.isDue(now) && h.isReminderDue(key, now)
	}
	if remind {
		h.put(datedKey(kindReminder, now), now, nil)
	}
	isUnsent := func(key string) bool {
		return h[key].Open == nil || isWorse(present[key], *h[key].Open) || o.outlastsDrill(h[key])
	}
	isNews := func(key string) bool {
		return problems[key].isDue(now) && isUnsent(key) && !h.covers(problems[key], problems, o)
	}
	for _, incident := range groupIncidents(o.status, present) {
		hasNews := slices.ContainsFunc(incident, isNews)
		for _, key := range incident {
			switch c := present[key]; {
			case hasNews && isUnsent(key):
				news = append(news, c)
				h.put(key, now, &c)
			case remind && problems[key].isDue(now):
				reminders = append(reminders, c)
				h.put(key, now, &c)
			}
		}
	}
	return news, reminders
}

func isWorse(c, than api.Condition) bool {
	return c.Severity == api.SeverityCritical && than.Severity != api.SeverityCritical
}

// covers reports whether the message about a cause stands for p too: p began soon after it, or belongs to the recovery. What
// begins in between may have another cause.
func (h history) covers(p problem, problems map[string]problem, o observation) bool {
	if isOutage(p.Condition) || p.IsFinding() { // a finding names the application that must change
		return false
	}
	beganNear := func(at time.Time) bool { return p.first.Sub(at).Abs() < problemDelay }
	for key, r := range h {
		if r.Open == nil || !explains(o.status, *r.Open, p.Condition) || isWorse(p.Condition, *r.Open) {
			continue
		}
		// A relapse begins without a message, and the status shows some consequences only after an outage.
		if beganNear(r.At) || beganNear(problems[key].first) || beganNear(h[keyOutage].At) || !problems[key].active {
			return true
		}
	}
	return false
}

// closeEnded records and returns the reported problems that have ended, those of one incident together.
func (h history) closeEnded(problems map[string]problem, o observation) (resolved api.Conditions) {
	all, lasting := map[string]api.Condition{}, map[string]bool{}
	for key, r := range h {
		if r.Open != nil {
			all[key], lasting[key] = *r.Open, o.hides(*r.Open)
		}
	}
	for key, p := range problems {
		if !p.ended {
			all[key], lasting[key] = p.Condition, true
		}
	}
	for _, incident := range groupIncidents(o.status, all) {
		mustSend := func(key string) bool {
			return o.hasWaitedEnough(all[key], problems[key].last) || !slices.ContainsFunc(incident, func(other string) bool {
				isOlder := problems[other].active && h[other].Open != nil && h[other].At.Before(h[key].At) // and may never end
				return lasting[other] && !isOlder
			})
		}
		ended := slices.DeleteFunc(slices.Clone(incident), func(key string) bool { return lasting[key] })
		if !slices.ContainsFunc(ended, mustSend) {
			continue
		}
		for _, key := range ended {
			if !o.isAcknowledged(key) {
				resolved = append(resolved, all[key])
			}
			h.put(key, o.status.At, nil)
		}
	}
	return resolved
}

// hasWaitedEnough reports whether the end of c must be sent although its incident lasts. lastSeen is zero after a restart.
func (o observation) hasWaitedEnough(c api.Condition, lastSeen time.Time) bool {
	waited := min(o.status.At.Sub(lastSeen), o.status.At.Sub(o.started))
	return waited >= recoveryLimit || isOutage(c) && waited >= outageRecoveryLimit
}
