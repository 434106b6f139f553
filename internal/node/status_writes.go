package node

import (
	"fmt"

	"pgha/api"
	"pgha/internal/gate"
)

// shutGate returns a problem if the primary runs but its gate admits no writers.
func shutGate(primary string, g *api.GateReport) []string {
	if g == nil || g.Open && g.OpenAs == string(gate.AsOwner) {
		return nil
	}
	return []string{fmt.Sprintf("the gate of the primary %s is shut%s: wait; if it stays shut: pgha help status", primary, api.Paren(g.Why))}
}

// explainWrites begins the verdict with the reason why clients cannot commit on a running primary.
func explainWrites(o observation, v verdict) verdict {
	c, blocked := o.evidence[o.leader].WriteBlocker()
	if !blocked || v.health != api.Degraded || c.Kind == api.ConditionCommitWait && o.strictBlocksWrites() {
		return v
	}
	text := "clients cannot commit on " + o.leader + ": " + c.Text
	if !v.survives {
		text += "; " + v.text
	}
	v.text = text
	return v
}

// onlyReadOnly reports whether a read-only default is the only reason for DEGRADED.
func onlyReadOnly(o observation, v verdict) bool {
	lines := 0
	for _, m := range o.members {
		if e := o.evidence[m.Name]; e != nil {
			for _, c := range e.Conditions {
				if c.Kind == api.ConditionReadOnly {
					lines++
				}
			}
		}
	}
	return v.survives && lines > 0 && lines == len(v.todo)
}
