package api

import (
	"fmt"
	"time"
)

// MajorRequest asks for another major version of PostgreSQL on all data nodes.
type MajorRequest struct {
	// To is the version; 0 with Back and Finish.
	To int `json:"to,omitempty"`
	// Check tries all of it, and interrupts nobody.
	Check bool `json:"check,omitempty"`
	// Back goes back to the version before.
	Back bool `json:"back,omitempty"`
	// Discard, with Back, deletes what was written to the new version, where there is no room
	// to keep it.
	Discard bool `json:"discard,omitempty"`
	// Finish removes the data and the packages of the version before.
	Finish bool `json:"finish,omitempty"`
}

// MajorResult is what came of it.
type MajorResult struct {
	From int `json:"from"`
	To   int `json:"to"`
	// Again says that it goes on once this host's daemon has started anew: ask once more.
	Again bool `json:"again,omitempty"`
	// Pause is for how long nobody could write; after a check, for how long about.
	Pause time.Duration `json:"pause,omitempty"` // nanoseconds
	// Remarks are what the operator has to know, and need not do anything about now.
	Remarks []string `json:"remarks,omitempty"`
}

// MajorUpgrade is the way of the cluster to another major version of PostgreSQL, as status
// tells it.
type MajorUpgrade struct {
	From  int       `json:"from"`
	To    int       `json:"to"`
	Phase string    `json:"phase"`
	Since time.Time `json:"since"`
	Node  string    `json:"node"` // whose data is taken over
	// Keeper has the data of the version before, as the way back.
	Keeper string `json:"keeper"`
	// Cut is when the version before was stopped: the way back leads there.
	Cut time.Time `json:"cut,omitzero"`
	// Serves says that clients are served.
	Serves bool `json:"serves"`
	// Back says that it is the way back.
	Back bool `json:"back,omitempty"`
	// Done says that all nodes run the new version, and that there is a way back.
	Done bool `json:"done,omitempty"`
	// GoOn is the command that goes on with it if it was cut off.
	GoOn string `json:"go_on"`
}

// String names it in the middle of a sentence.
func (u MajorUpgrade) String() string {
	if u.To == 0 { // it came back from a backup or a snapshot
		return fmt.Sprintf("the return to PostgreSQL %d", u.From)
	}
	if u.Back {
		return fmt.Sprintf("the way back from PostgreSQL %d to %d", u.To, u.From)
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
	case u.Done:
		message := fmt.Sprintf("PostgreSQL %d's data is kept on %s as the way back to %s", u.From, u.Keeper, TargetTime(u.Cut))
		c := CodeMajorUpgrade.New(message, "when nobody needs it: pgha upgrade postgres --finish")
		return Conditions{c.ShownAs(message + "; " + c.Remedy)}
	case u.Serves && !u.Cut.IsZero() && !u.Back:
		const format = "PostgreSQL %d runs on %s alone since %s, and the others copy it: what was written since is on one disk"
		return Conditions{CodeMajorUpgrade.New(fmt.Sprintf(format, u.To, u.Node, TargetTime(u.Cut)), "")}
	}
	return Conditions{CodeMajorUpgrade.New(u.String()+" is under way", "wait for it; if the command was cut off, it goes on with "+u.GoOn)}
}
