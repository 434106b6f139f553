package harden

import (
	"strings"
)

// CheckConflicts returns a *ChangedError if a planned change would overwrite an edit made since the last Apply.
func CheckConflicts(changes []Change) error {
	changed := &ChangedError{}
	for _, change := range changes {
		if change.Conflict {
			text := strings.TrimPrefix(change.Key, "path ") + " was changed since the last hardening run:"
			changed.Findings = append(changed.Findings, Finding{Key: change.Key, Rules: change.Rules, Text: text, Diff: change.Diff})
		}
	}
	if len(changed.Findings) > 0 {
		return changed
	}
	return nil
}
