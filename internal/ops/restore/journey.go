package restore

import (
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// phase is how far the cluster is on its way to another state. Each is stored before what
// belongs to it is done, and all that is done in one can be done again.
type phase string

const (
	// phaseReplicas: the replicas stop, and clients still write to the primary.
	phaseReplicas phase = "replicas"
	// phaseRestore: no PostgreSQL serves; the other state is made beside the data.
	phaseRestore phase = "restore"
	// phasePlace: it is whole, and may have taken the place of the data.
	phasePlace phase = "place"
	// phaseStart: it is the database, on one node alone.
	phaseStart phase = "start"
	// phaseFollow: the replicas follow, and the new history has to get to the store.
	phaseFollow phase = "follow"
)

// journey is the way of the whole cluster to another state. It stands in etcd, so that
// whoever is cut off can go on, or back.
type journey struct {
	ID    string `json:"id"`
	Phase phase  `json:"phase"`
	To    string `json:"to,omitempty"` // as a target is told; "" for Undo
	// Typed is To as the operator has typed it.
	Typed string    `json:"typed,omitempty"`
	Since time.Time `json:"since"`
	Actor string    `json:"actor"`
	// Node is where the other state is made. Its data is moved aside, to Aside in the same
	// directory.
	Node  string `json:"node"`
	Aside string `json:"aside"`
	// Undo says that it goes back to before the last one, by the data that was moved aside
	// then; or, if FromStore, by the end of Target's timeline.
	Undo      bool   `json:"undo,omitempty"`
	FromStore bool   `json:"from_store,omitempty"`
	Target    Target `json:"target,omitzero"`
	// Discard overwrites the data in place of moving it aside.
	Discard bool `json:"discard,omitempty"`
	// Stopped is when the database was stopped for it, on the timeline From.
	Stopped time.Time `json:"stopped,omitzero"`
	From    uint32    `json:"from,omitempty"`
	// Clean says that PostgreSQL shut down cleanly, so that all its commits were archived.
	Clean bool `json:"clean,omitempty"`
	// Segment is the size of its WAL files.
	Segment uint64 `json:"segment,omitempty"`
	// Newest is the last commit of the other state; zero: not known.
	Newest time.Time `json:"newest,omitzero"`
}

// String names it in the middle of a sentence.
func (j journey) String() string {
	if j.Undo {
		return "the way back to before the last restore"
	}
	return "the restore to " + j.To
}

// command is what goes on with it.
func (j journey) command() string {
	command := "pgha restore undo"
	if !j.Undo {
		command = fmt.Sprintf("pgha restore --to %q", j.To)
	}
	if j.Discard {
		command += " --discard"
	}
	return command
}

// waysOut tells how to continue after the data could not be put in place. remove is the command that removes the node.
func (j journey) waysOut(remove string) string {
	command := j.command()
	if j.Discard && !j.Undo {
		command += `; another target works too, and "latest" is the state before this restore`
	}
	return fmt.Sprintf("%s has not ended: go on with %s; if %s is lost for good: %s, then pgha restore undo", j, command, j.Node, remove)
}

// turn is where the history of the database was left for another one. To go back to a time
// before it takes the timeline that was in force then.
type turn struct {
	At   time.Time `json:"at"`
	From uint32    `json:"from"`
	To   uint32    `json:"to"` // the first of the new history
	What string    `json:"what"`
	// Node has the former data, by the name Aside beside its own, until that is Gone.
	Node  string `json:"node,omitempty"`
	Aside string `json:"aside,omitempty"`
	Gone  bool   `json:"gone,omitempty"`
}

// course is all that the cluster knows of its restores.
type course struct {
	Now   *journey `json:"now,omitempty"`  // what is under way
	Last  *journey `json:"last,omitempty"` // what was done last
	Turns []turn   `json:"turns,omitempty"`
}

// maxTurns bounds what is remembered: more than are made while a backup is kept.
const maxTurns = 500

// decideRuns says whether PostgreSQL may run on a node while the cluster is on its way.
// There is never a second server that could take writes: the replicas have stopped before
// the primary does, and start again when the new one serves.
func decideRuns(now *journey, node string) bool {
	switch {
	case now == nil, now.Phase == phaseFollow:
		return true
	case now.Phase == phaseReplicas, now.Phase == phaseStart:
		return node == now.Node
	}
	return false
}

// step is what to do about a wish for another state.
type step string

const (
	stepBegin  step = "begin"
	stepGoOn   step = "go on"
	stepGoBack step = "go back"
	stepDone   step = "nothing" // it is as it was wished
)

// wish is what an operator asks for, and what is known then.
type wish struct {
	course
	undo   bool
	to     target // unless undo
	leader string // "": there is no primary
	owner  string // who was the primary last; "": nobody knows
	silent []string
	paused bool // Patroni starts no PostgreSQL
	gone   bool // the node on which the other state is made is no member any more
	// members are asked for only where one is silent.
	members []api.MemberStatus
}

// decideStep says what a wish comes to. One journey at a time: it is ended or taken back
// before another one begins, whoever has been cut off.
func decideStep(w wish) (step, error) {
	if w.paused {
		return "", cluster.Refusal(cluster.CodeConflict, "automatic failover is paused, and PostgreSQL would not start again: pgha resume, then repeat")
	}
	if j := w.Now; j != nil {
		same := j.Undo == w.undo && (w.undo || j.To == w.to.String())
		switch {
		case w.undo && w.gone:
			return stepGoBack, nil // a replica has the former data
		case same, !w.undo && !j.Undo && j.overwrites(): // the data is lost, and another time may be had
			return stepGoOn, nil
		case w.undo && (j.Phase == phaseReplicas || j.Phase == phaseRestore):
			return stepGoBack, nil
		case w.undo && j.Phase == phasePlace, !w.undo && j.Phase != phaseFollow:
			back := ""
			if j.Phase != phasePlace && !j.Undo {
				back = ", or go back with pgha restore undo"
			}
			return "", cluster.Refusal(cluster.CodeConflict, "%s was begun at %s and has not ended: go on with %s%s", *j, told(j.Since), j.command(), back)
		}
	}
	last := w.latest()
	switch {
	case w.undo && last == nil:
		return "", cluster.Refusal(cluster.CodeConflict, "there is no restore to take back: this database was never put back to another time")
	case w.undo && last.Undo:
		return stepDone, nil
	case len(w.silent) > 0:
		return "", cluster.Refusal(cluster.CodeUnavailable, "%s does not answer, and its newer data must not come back later: start it, or %s", w.silent[0], node.RemoveCommand(w.members, w.silent[0]))
	case w.leader == "" && !w.undo && (w.owner == "" || w.to == target{}):
		return "", cluster.Refusal(cluster.CodeConflict, "there is no primary now, and what was written last may be on its disk alone: see pgha status, or go back to a time")
	}
	return stepBegin, nil
}

// meant is the target that an operator means by text: "10 min ago" is a later time when it
// is typed again, to go on with a restore that was cut off.
func (c course) meant(text string) string {
	if c.Now != nil && !c.Now.Undo && c.Now.Typed == strings.TrimSpace(text) {
		return c.Now.To
	}
	return text
}

// latest is the journey that undo takes back; nil: there was none.
func (c course) latest() *journey {
	if c.Now != nil && (c.Now.Phase == phaseStart || c.Now.Phase == phaseFollow) {
		return c.Now
	}
	return c.Last
}

// back is the course without the journey that is under way. One that began while another
// state was not served yet leads back to that: the replicas have the former data, and must
// not take over with it.
func (c course) back() course {
	lost := c.Now != nil && c.Now.Phase != phaseReplicas && c.Now.Phase != phaseRestore
	c.Now = nil
	if c.Last != nil && c.Last.Phase == phaseStart && !lost {
		c.Now = c.Last
	}
	return c
}

// shown is what everybody is shown of the journey.
func (c course) shown() *api.Restoring {
	if c.Now == nil {
		return nil
	}
	return &api.Restoring{What: c.Now.String(), Since: c.Now.Since, Node: c.Now.Node, Serves: c.Now.Phase == phaseReplicas || c.Now.Phase == phaseFollow, GoOn: c.Now.command()}
}
