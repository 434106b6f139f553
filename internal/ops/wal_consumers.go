package ops

import (
	"slices"
	"strings"
)

// WALConsumerNotes returns the sentence for the plan and the result of a restore or a recovery that names the physical slots of outside
// tools, or nothing without such slots. The tools cannot follow if they are ahead of the new timeline, and pg_receivewal also fails if
// the old timeline ends with a whole segment. The sentence has no full stop.
func WALConsumerNotes(slots []string) []string {
	if len(slots) == 0 {
		return nil
	}
	names := strings.Join(slices.Compact(slices.Sorted(slices.Values(slots))), ", ")
	return []string{"Barman, pg_receivewal and other consumers of physical slots (" + names + ") may be unable to follow the new timeline. " +
		"Restart each with an empty directory and a new base backup: pgha help after-restore"}
}

// ReportWALConsumers reports [WALConsumerNotes] for the slots of the setting slots.
func (r *Run) ReportWALConsumers(slots []string) {
	for _, note := range WALConsumerNotes(slots) {
		r.Report("warning: %s", note)
	}
}
