package api

import (
	"fmt"
	"slices"
)

// ChecklistCode takes the place of a finding's code in an [Acknowledgement] whose subject is the ID of a [ChecklistItem].
const ChecklistCode = "checklist"

// SkipItemCommand closes an item of the checklist for a year. It is for a cluster in which another tool does that job.
const SkipItemCommand = "pgha status acknowledge --for 365d " + ChecklistCode + " ITEM"

// ChecklistItem is one step that prepares a cluster for production.
type ChecklistItem struct {
	ID      string `json:"id"`
	Title   string `json:"title"`
	Command string `json:"command"` // completes the item; a word in capitals is a placeholder
	Done    bool   `json:"done"`
	// Skipped is set if the item counts as done only because an operator has acknowledged it.
	Skipped bool `json:"skipped,omitempty"`
}

// State returns done, skipped or open.
func (c ChecklistItem) State() string {
	switch {
	case c.Skipped:
		return "skipped"
	case c.Done:
		return "done"
	}
	return "open"
}

// Checklist is the checklist for production, in the order in which to complete it. It affects neither health nor notifications.
type Checklist []ChecklistItem

// Open returns the items that are not done.
func (c Checklist) Open() Checklist {
	return slices.DeleteFunc(slices.Clone(c), func(item ChecklistItem) bool { return item.Done })
}

// Summary says how many items are done.
func (c Checklist) Summary() string {
	open := len(c.Open())
	if open == 0 {
		return "complete"
	}
	return fmt.Sprintf("%d of %d done", len(c)-open, len(c))
}
