package notify

import (
	"slices"

	"pgha/api"
)

// disruptsClients reports whether clients already suffer from a finding, which is therefore sent as early as an outage.
func disruptsClients(c api.Condition) bool {
	return c.Code == api.CodeLockQueue || c.Code == api.CodePostgresCrashes
}

// followsPrimary reports whether a finding is about replicated data, so that the next primary will report it too.
func followsPrimary(c api.Condition) bool {
	codes := []api.Code{api.CodeSequenceExhausted, api.CodeInvalidIndex, api.CodeMultiXactMembers, api.CodePasswordExpiring}
	return slices.Contains(codes, c.Code)
}

// hasNewPrimary reports whether the primary may not have finished its first checks.
func (o observation) hasNewPrimary() bool {
	g := o.status.Gate
	return g != nil && len(g.Failovers) > 0 && o.status.At.Sub(g.Failovers[0].At).Abs() < problemDelay
}

// isAcknowledged reports whether the finding with the key persists as a note.
func (o observation) isAcknowledged(key string) bool {
	return slices.ContainsFunc(o.status.Conditions, func(c api.Condition) bool {
		return c.IsFinding() && c.Severity == api.SeverityNote && problemKey(c) == key
	})
}
