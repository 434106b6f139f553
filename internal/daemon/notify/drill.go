package notify

import (
	"slices"
	"strings"
	"time"

	"pgha/api"
)

// A drill causes a real outage, which must raise no unmarked alarm. The node that the drill disturbs is silent until the fault ends. Any
// other report of an outage during a drill is marked, and is repeated without the mark if the outage outlasts the drill.

const drillNotice = "A drill is running, and may be the cause. If the outage outlasts the drill, it is reported again."

// drillEnd returns the end of the last drill as far as it is known. It is bounded, because a node without a quorum never sees the end.
func (o observation) drillEnd() time.Time {
	if limit := o.drillFrom.Add(quietLimit); o.drillTo.After(limit) {
		return limit
	}
	return o.drillTo
}

func (o observation) isInDrill(at time.Time) bool {
	return !o.drillFrom.IsZero() && !at.Before(o.drillFrom) && !at.After(o.drillEnd())
}

// outlastsDrill reports whether the last message about a present outage had the mark of a drill that is over.
func (o observation) outlastsDrill(r record) bool {
	return r.Open != nil && isOutage(*r.Open) && o.isInDrill(r.At) && o.status.At.Sub(o.drillEnd()) >= outageDelay
}

// markDrill marks a message about an outage during a drill. The severity stays, because the fault may be real.
func (o observation) markDrill(m api.Notification) api.Notification {
	if m.Kind != kindResolved && o.isInDrill(o.status.At) && slices.ContainsFunc(m.Conditions, isOutage) {
		kind := strings.ToUpper(m.Kind) + ": "
		m.Title = shorten(strings.Replace(m.Title, kind, "DRILL "+kind, 1), maxTitle)
		m.Text = drillNotice + "\n" + m.Text
	}
	return m
}
