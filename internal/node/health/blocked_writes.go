package health

import (
	"pgha/api"
)

// explainWrites begins the verdict with the reason why clients cannot commit on a running primary.
func explainWrites(o observation, v verdict) verdict {
	c, blocked := o.reported.On(o.leader).WriteBlocker()
	if !blocked || v.health != api.Degraded || c.Code == api.CodeCommitWait && o.strictBlocksWrites() {
		return v
	}
	text := "clients cannot commit on " + o.leader + ": " + c.Message
	if !v.survives {
		text += "; " + v.text
	}
	v.text = text
	return v
}

// onlyReadOnly reports whether a read-only default is the only reason for DEGRADED.
func onlyReadOnly(o observation, v verdict) bool {
	lines := len(o.reported.With(api.CodeReadOnly))
	return v.survives && lines > 0 && lines == len(v.todo)
}
