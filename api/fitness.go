package api

import "slices"

// FitForMaintenance reports whether the cluster is healthy, apart from the early warning of a filling disk. That warning can last for
// months, and must not hold up security updates.
func (s Status) FitForMaintenance() bool {
	if s.Health != Degraded {
		return s.Health == Healthy
	}
	hasOtherFault := slices.ContainsFunc(s.Conditions, func(c Condition) bool {
		return c.Severity != SeverityNote && c.Code != CodeDiskFilling
	})
	return s.Survives && s.Conditions.Has(CodeDiskFilling) && !hasOtherFault
}
