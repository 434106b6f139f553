package api

import (
	"fmt"
	"time"
)

// MajorRequest asks for another major version of PostgreSQL on all data nodes.
type MajorRequest struct {
	// To is the target version; 0 with Back and Finish.
	To int `json:"to,omitempty"`
	// Check rehearses the upgrade without interrupting clients.
	Check bool `json:"check,omitempty"`
	// Back rolls back to the previous version.
	Back bool `json:"back,omitempty"`
	// Discard, with Back, deletes the data written under the new version, for when there is no space to keep it.
	Discard bool `json:"discard,omitempty"`
	// Finish deletes the previous version's data and packages.
	Finish bool `json:"finish,omitempty"`
}

// MajorResult is the result of a [MajorRequest].
type MajorResult struct {
	From int `json:"from"`
	To   int `json:"to"`
	// Again is set if the caller must repeat the request after this host's daemon has restarted.
	Again bool `json:"again,omitempty"`
	// Pause is the write downtime, or its estimate after a check.
	Pause time.Duration `json:"pause,omitempty"` // nanoseconds
	// Remarks are notes for the operator that need no immediate action.
	Remarks []string `json:"remarks,omitempty"`
}

// MajorUpgrade is the status of a PostgreSQL major version upgrade.
type MajorUpgrade struct {
	From  int       `json:"from"`
	To    int       `json:"to"`
	Phase string    `json:"phase"`
	Since time.Time `json:"since"`
	Node  string    `json:"node"` // node whose data is upgraded
	// Keeper is the node that retains the previous version's data for a rollback.
	Keeper string `json:"keeper"`
	// Cut is when the previous version was stopped. A rollback returns to that time.
	Cut time.Time `json:"cut,omitzero"`
	// Serves is set while clients are served.
	Serves bool `json:"serves"`
	// Back is set during a rollback.
	Back bool `json:"back,omitempty"`
	// Done is set when all nodes run the new version and a rollback is still possible.
	Done bool `json:"done,omitempty"`
	// GoOn is the command that resumes an interrupted upgrade.
	GoOn string `json:"go_on"`
	// Stopped is set if the phase needs an operation, and no reachable node runs one.
	Stopped bool `json:"stopped,omitempty"`
}

// String describes the upgrade as a noun phrase.
func (u MajorUpgrade) String() string {
	if u.To == 0 { // restored from a backup or a snapshot
		return fmt.Sprintf("the return to PostgreSQL %d", u.From)
	}
	if u.Back {
		return fmt.Sprintf("the rollback from PostgreSQL %d to %d", u.To, u.From)
	}
	return fmt.Sprintf("the upgrade of PostgreSQL %d to %d", u.From, u.To)
}

// ToDo returns the lines of [MajorUpgrade.Conditions].
func (u *MajorUpgrade) ToDo() []string { return u.Conditions().Lines() }

// Conditions returns a note about the upgrade's phase.
func (u *MajorUpgrade) Conditions() Conditions {
	switch {
	case u == nil:
		return nil
	case u.Stopped:
		return Conditions{CodeMajorUpgrade.New(u.String()+" has stopped unfinished", "resume it with "+u.GoOn)}
	case u.Done:
		message := fmt.Sprintf("the PostgreSQL %d data is kept on %s for a rollback to %s", u.From, u.Keeper, TargetTime(u.Cut))
		c := CodeMajorUpgrade.New(message, "to delete it: pgha upgrade postgres --finish")
		return Conditions{c.ShownAs(message + "; " + c.Remedy)}
	case u.Serves && !u.Cut.IsZero() && !u.Back:
		const format = "PostgreSQL %d has run on %s alone since %s while the replicas are rebuilt: " +
			"writes since then are on one disk only"
		return Conditions{CodeMajorUpgrade.New(fmt.Sprintf(format, u.To, u.Node, TargetTime(u.Cut)), "")}
	}
	return Conditions{CodeMajorUpgrade.New(u.String()+" is in progress", "wait: pgha operation shows its step")}
}

// Underway reports whether the upgrade or its rollback has yet to bring all nodes to one version. u may be nil.
func (u *MajorUpgrade) Underway() bool { return u != nil && !u.Done }
