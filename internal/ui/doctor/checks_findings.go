package doctor

import (
	"slices"

	"pgha/api"
)

const checkApplication = "application"

var applicationCheck = Check{
	ID: checkApplication, Group: "PostgreSQL", Subject: "the findings of pgha status about the application",
	Impact: "The application's queries may wait, fail or slow down, although no node has failed.",
	Remedy: "Follow the remedy of each finding. To silence a known one for a week: pgha status acknowledge --for 7d CODE.",
	conditions: func(o *Observation) api.Conditions {
		return slices.DeleteFunc(slices.Clone(o.Status.Conditions), func(c api.Condition) bool { return !c.IsFinding() })
	},
}

func needsAttention(c api.Condition) bool { return c.Severity != api.SeverityNote }

// hasOnlyFindings reports whether the findings about the application are the only cause of a degraded status.
func hasOnlyFindings(s api.Status) bool {
	hasFault := slices.ContainsFunc(s.Conditions, func(c api.Condition) bool { return needsAttention(c) && !c.IsFinding() })
	return !hasFault && slices.ContainsFunc(s.Conditions, needsAttention)
}
