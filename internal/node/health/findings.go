package health

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

// collectFindings returns the members' findings, the most urgent first. An acknowledged one becomes a note.
func collectFindings(w node.World, reports map[string]api.Report, now time.Time) (out api.Conditions) {
	for _, m := range w.Members {
		for _, c := range reports[m.Name].Findings.Merged() {
			i := slices.IndexFunc(w.Acknowledged, func(a api.Acknowledgement) bool { return a.Covers(c, now) })
			if i >= 0 {
				prefix := "acknowledged until " + w.Acknowledged[i].Until.UTC().Format("2006-01-02 15:04 UTC") + ": "
				c.Severity, c.Text = api.SeverityNote, prefix+c.String()
				c.Message, c.BlocksWrites = prefix+c.Message, false
			}
			out = append(out, c.On(m.Name).ShownAs(m.Name+": "+c.String()))
		}
	}
	rank := map[api.Severity]int{api.SeverityCritical: -1, api.SeverityNote: 1}
	slices.SortStableFunc(out, func(a, b api.Condition) int { return rank[a.Severity] - rank[b.Severity] })
	return out
}
