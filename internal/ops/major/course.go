package major

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pgha/api"
)

// phase is how far the cluster is on its way to another major version, or back.
type phase string

const (
	// phaseReady: clients can wait for long, and nobody can take over from the primary, as
	// the replicas' Patroni is down. The primary serves.
	phaseReady phase = "ready"
	// phaseHalt: the primary stops, and what it wrote last gets to the replicas.
	phaseHalt phase = "halt"
	// phaseLink: no PostgreSQL runs, all have the same, and the primary's data is taken over.
	phaseLink phase = "link"
	// phaseGaveUp: it was cut off or has failed before that was over, and all is as it was.
	phaseGaveUp phase = "gave up"
	// phaseStart: the new version starts. What it writes is on one node alone.
	phaseStart phase = "start"
	// phaseCopy: it serves, and the others copy it.
	phaseCopy phase = "copy"
	// phaseKept: all nodes run it, and there is a way back.
	phaseKept phase = "kept"
	// phaseTurn: clients can wait for long, for the way back. All runs as before.
	phaseTurn phase = "turn"
	// phaseLeave: all stop to go back.
	phaseLeave phase = "leave"
	// phaseBack: the old version starts with the data that was kept.
	phaseBack phase = "back"
	// phaseFollow: it serves, and the others follow or copy it.
	phaseFollow phase = "follow"
)

// course is what the cluster knows of it. It stands in etcd.
type course struct {
	Phase phase `json:"phase"`
	From  int   `json:"from"`
	To    int   `json:"to"`
	// Node has the data that is taken over, and Keeper the old one as the way back.
	Node   string `json:"node"`
	Keeper string `json:"keeper"`
	// OldID and NewID are the system identifiers of the two.
	OldID string    `json:"old_id"`
	NewID string    `json:"new_id,omitempty"`
	Since time.Time `json:"since"`
	Actor string    `json:"actor"`
	// Cut is when the old version was stopped, at Checkpoint: what was written later is in
	// the new one alone.
	Cut        time.Time `json:"cut,omitzero"`
	Checkpoint string    `json:"checkpoint,omitempty"`
	// Served is when the new version served.
	Served time.Time `json:"served,omitzero"`
	// Changed is when the cluster's database was last replaced by that of another version.
	Changed time.Time `json:"changed,omitzero"`
	// Lacks are the cluster's settings that the new version has not, with their values.
	Lacks map[string]string `json:"lacks,omitempty"`
	// Last is who served the new version when the way back began.
	Last string `json:"last,omitempty"`
	// Discard says that what was written to the new version is deleted on the way back.
	Discard bool `json:"discard,omitempty"`
	// Why it was given up.
	Why string `json:"why,omitempty"`
}

// mode is what may run on a node.
type mode int

const (
	runs  mode = iota // Patroni and PostgreSQL
	alone             // PostgreSQL without Patroni, which could have it take over
	down              // nothing
)

// decideMode says what may run on a node. Until the old version has stopped everywhere
// nobody can take over, so that all that is acknowledged is on the node whose data is taken
// over. Then there is one that runs, and the others follow it.
func decideMode(c course, node string) mode {
	switch c.Phase {
	case phaseReady:
		if node == c.Node {
			return runs
		}
		return alone
	case phaseHalt:
		if node == c.Node {
			return down
		}
		return alone
	case phaseLink, phaseLeave:
		return down
	case phaseStart:
		if node != c.Node {
			return down
		}
	case phaseBack:
		if node != c.Keeper {
			return down
		}
	}
	return runs
}

// decideMajor names the version by which a node goes; 0: that by which it does.
func decideMajor(c course, node string) int {
	switch c.Phase {
	case phaseReady, phaseHalt, phaseLink, phaseGaveUp, phaseFollow:
		return c.From
	case phaseStart:
		if node == c.Node {
			return c.To
		}
		return c.From
	case phaseCopy, phaseKept, phaseTurn:
		return c.To
	case phaseBack:
		if node == c.Keeper {
			return c.From
		}
	}
	return 0
}

// takesBack says whether nothing is lost if all nodes go on with their old data.
func (c course) takesBack() bool {
	return c.Phase == phaseReady || c.Phase == phaseHalt || c.Phase == phaseLink
}

// serves says whether clients are served.
func (c course) serves() bool {
	switch c.Phase {
	case phaseHalt, phaseLink, phaseStart, phaseLeave, phaseBack:
		return false
	}
	return true
}

// seen is what the primary's node sees of the cluster.
type seen struct {
	serves   string // whose PostgreSQL takes writes; "": nobody's
	replicas bool   // all data nodes follow it, one of them in sync where commits wait
}

// decideNext says to which phase it is time to go, without anybody's help; "" for none.
func decideNext(c course, s seen) phase {
	switch {
	case c.Phase == phaseStart && s.serves == c.Node:
		return phaseCopy
	case c.Phase == phaseCopy && s.serves != "" && s.replicas:
		return phaseKept
	case c.Phase == phaseBack && s.serves == c.Keeper:
		return phaseFollow
	}
	return ""
}

// shown is what everybody is shown; nil: there is nothing to say.
func (c course) shown() *api.MajorUpgrade {
	if c.Phase == "" || c.Phase == phaseGaveUp {
		return nil
	}
	u := &api.MajorUpgrade{From: c.From, To: c.To, Phase: string(c.Phase), Since: c.Since, Node: c.Node, Keeper: c.Keeper, Cut: c.Cut, Serves: c.serves()}
	u.Back = c.Phase == phaseTurn || c.Phase == phaseLeave || c.Phase == phaseBack || c.Phase == phaseFollow
	u.Done = c.Phase == phaseKept
	u.GoOn = fmt.Sprintf("pgha upgrade postgres --to %d", c.To)
	if u.Back {
		u.GoOn = "pgha upgrade postgres --back"
	}
	return u
}

// resume has a cluster go on with another database than c says, which is of this version: the
// store takes it, and the settings come to fit it. Data that an upgrade has given up is that only
// where an operator has chosen it; ok is false for any other.
func (c course) resume(id string, major int, chosen bool, now time.Time) (next course, ok bool) {
	if id == c.OldID && !chosen {
		return c, false
	}
	next = course{Phase: phaseFollow, From: major, Changed: now}
	if c.From == major {
		next.To, next.Lacks = c.To, c.Lacks
	}
	return next, true
}

// dirOf is where the data of another major version lies beside that of one: the directory
// that is named after the version has another name. It fails where there is none.
func dirOf(dir string, from, to int) (string, error) {
	parts := strings.Split(filepath.Clean(dir), "/")
	for i := len(parts) - 1; i > 0; i-- {
		if parts[i] == strconv.Itoa(from) {
			parts[i] = strconv.Itoa(to)
			return strings.Join(parts, "/"), nil
		}
	}
	return "", fmt.Errorf("no directory in %s is named after its version, %d, so that there is no place for that of %d beside it: move the data to …/%d/… first (postgres.data_dir in pgha.yml)", dir, from, to, from)
}

// binOf is where the programs of another major version are.
func binOf(dir string, from, to int) string {
	if other, err := dirOf(dir, from, to); err == nil {
		return other
	}
	return fmt.Sprintf("/usr/lib/postgresql/%d/bin", to)
}
