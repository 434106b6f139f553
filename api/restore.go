package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"pgha/internal/model/config"
)

// BesideRequest asks for the past beside the living database.
type BesideRequest struct {
	// To is a time with its zone, latest, or point:NAME.
	To    string    `json:"to"`
	Asked time.Time `json:"asked,omitzero"` // as for a [RestoreRequest]
}

// Beside is the past, as a server that can be read beside the living database.
type Beside struct {
	Node string `json:"node"` // on whose host it is
	To   string `json:"to"`   // what was asked for
	// Newest is when its last transaction was committed; zero where there was none since
	// the backup.
	Newest time.Time `json:"newest,omitzero"`
	Backup string    `json:"backup"` // the label of the one that it began with
	Size   int64     `json:"size"`   // of the database, in bytes
	Since  time.Time `json:"since"`  // it has been there
	// SocketDir is where it answers, on port 5432.
	SocketDir string `json:"socket_dir"`
	// Warning describes damaged backups that were skipped, and defects of the restored data.
	Warning string `json:"warning,omitempty"`
}

// RestoreCheck is what came of restoring the newest backup and reading all of it.
type RestoreCheck struct {
	Node     string        `json:"node"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"` // of the restore, until the database was there; nanoseconds
	Read     time.Duration `json:"read"`     // of reading every table and index; nanoseconds
	Backup   string        `json:"backup,omitempty"`
	Size     int64         `json:"size,omitempty"` // of the database, in bytes
	// Newest is the newest heartbeat in it: what was committed until then is there.
	Newest time.Time `json:"newest,omitzero"`
	// FilesOnly says why nothing was restored: then the store's files were compared with
	// their checksums alone.
	FilesOnly string `json:"files_only,omitempty"`
	// Problem is what was wrong, and what to do; "": all was whole.
	Problem string `json:"problem,omitempty"`
	// LastWhole is when a check found everything whole before this one, which did not.
	LastWhole time.Time `json:"last_whole,omitzero"`
}

// Whole is when everything was whole last; zero: never.
func (c *RestoreCheck) Whole() time.Time {
	switch {
	case c == nil:
		return time.Time{}
	case c.Problem == "":
		return c.Started
	}
	return c.LastWhole
}

// Words tell what came of the check.
func (c RestoreCheck) Words() string {
	switch {
	case c.Problem != "":
		return c.Problem
	case c.FilesOnly != "":
		return "nothing was restored, and the store's files are whole: " + c.FilesOnly
	}
	return fmt.Sprintf("whole, %s in %s; every table and index was read in %s",
		config.FormatBytes(uint64(max(c.Size, 0))), c.Duration.Round(time.Second), c.Read.Round(time.Second))
}

// RestoreRequest asks for the whole cluster to be put back.
type RestoreRequest struct {
	// To is a time with its zone, latest, or point:NAME.
	To string `json:"to,omitempty"`
	// Undo, in place of To, goes back to before the last restore.
	Undo bool `json:"undo,omitempty"`
	// Discard overwrites the present data, where there is no room for a second copy.
	Discard bool `json:"discard,omitempty"`
	// Asked is when the operator has said so: "10 min ago" is before then, however long the
	// question takes whether he wants it. Zero: now.
	Asked time.Time `json:"asked,omitzero"`
}

// Restored is a cluster that was put back.
type Restored struct {
	Node string `json:"node"`         // the primary, on whose host it was done
	To   string `json:"to,omitempty"` // what was asked for; "": the way back
	// Newest is when the last transaction that is there was committed; zero: not known.
	Newest   time.Time `json:"newest,omitzero"`
	Timeline uint32    `json:"timeline"`        // of the new history
	Aside    string    `json:"aside,omitempty"` // where the former data is, on Node; "": it was overwritten
	// Until is when that is removed, if the disk does not need the room before.
	Until time.Time `json:"aside_until,omitzero"`
}

// Undo is how to take back the last restore of the whole cluster.
type Undo struct {
	To   string    `json:"to"`   // what was asked for
	At   time.Time `json:"at"`   // the database was stopped for it
	Node string    `json:"node"` // has the former data
	// Until is when that is removed, if the disk does not need the room before.
	Until time.Time `json:"until"`
}

// String says it in a line.
func (u Undo) String() string {
	return fmt.Sprintf("to %s, at %s: pgha restore undo takes that back until %s, if the disk of %s does not need the room before", u.To, TargetTime(u.At), clock(u.Until), u.Node)
}

// Restoring is the way of the whole cluster to another state, as status tells it.
type Restoring struct {
	What  string    `json:"what"`
	Since time.Time `json:"since"`
	Node  string    `json:"node"`
	// Serves says that clients are served meanwhile.
	Serves bool `json:"serves,omitempty"`
	// GoOn is the command that goes on with it if it was cut off.
	GoOn string `json:"go_on"`
}

// PointRequest asks for a restore point.
type PointRequest struct {
	Name string `json:"name"`
}

// Point is a restore point.
type Point struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// PathBeside is where root asks for what is beside the living database.
const PathBeside = "/v1/beside"

// Beside lists what is beside the living database, on all data nodes.
func (l *Local) Beside(ctx context.Context) (out []Beside, err error) {
	return out, l.Call(ctx, http.MethodGet, PathBeside, nil, &out)
}

// PathRestoreCheck is where root asks for the last restore check.
const PathRestoreCheck = "/v1/restore-check"

// RestoreCheck returns the last restore check, nil if there was none.
func (l *Local) RestoreCheck(ctx context.Context) (out *RestoreCheck, err error) {
	return out, l.Call(ctx, http.MethodGet, PathRestoreCheck, nil, &out)
}
