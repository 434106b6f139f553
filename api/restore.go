package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"pgha/internal/model/config"
)

// BesideRequest asks for a point-in-time recovery (PITR) into a side instance.
type BesideRequest struct {
	// To is a time with its zone, latest, or point:NAME.
	To    string    `json:"to"`
	Asked time.Time `json:"asked,omitzero"` // as for a [RestoreRequest]
}

// Beside describes a side instance: a readable restored copy that runs next to the production database.
type Beside struct {
	Node string `json:"node"` // node that runs it
	To   string `json:"to"`   // recovery target
	// Newest is the time of its last commit; zero if there was none after the backup.
	Newest time.Time `json:"newest,omitzero"`
	Backup string    `json:"backup"` // label of the base backup
	Size   int64     `json:"size"`   // database size in bytes
	Since  time.Time `json:"since"`  // creation time
	// SocketDir is its Unix socket directory. The port is 5432.
	SocketDir string `json:"socket_dir"`
	// Warning describes damaged backups that were skipped, and defects of the restored data.
	Warning string `json:"warning,omitempty"`
}

// RestoreCheck is the result of restoring the newest backup and reading all its data.
type RestoreCheck struct {
	Node     string        `json:"node"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"` // time until the database was available; nanoseconds
	Read     time.Duration `json:"read"`     // time to read every table and index; nanoseconds
	Backup   string        `json:"backup,omitempty"`
	Size     int64         `json:"size,omitempty"` // database size in bytes
	// Newest is the latest heartbeat in the restored data. All earlier commits are present.
	Newest time.Time `json:"newest,omitzero"`
	// FilesOnly explains why the restore was skipped and only the repository's checksums were verified.
	FilesOnly string `json:"files_only,omitempty"`
	// Problem describes the failure and its remedy; empty on success.
	Problem string `json:"problem,omitempty"`
	// LastWhole is the time of the last successful check, if this check failed.
	LastWhole time.Time `json:"last_whole,omitzero"`
	// Damaged means that a check has found damaged data, and that none has read intact data since. It suspends retention.
	Damaged bool `json:"damaged,omitzero"`
	// Warning is set if the check had to use a suspect backup. It does not find all damage.
	Warning string `json:"warning,omitzero"`
}

// Whole returns the time of the last successful check, or zero if there was none.
func (c *RestoreCheck) Whole() time.Time {
	switch {
	case c == nil:
		return time.Time{}
	case c.Problem == "":
		return c.Started
	}
	return c.LastWhole
}

// Words describes the result of the check.
func (c RestoreCheck) Words() string {
	switch {
	case c.Problem != "":
		return c.Problem
	case c.FilesOnly != "":
		return "the repository's files are intact, but no restore was tested: " + c.FilesOnly
	}
	return fmt.Sprintf("intact, %s in %s; every table and index was read in %s%s",
		config.FormatBytes(uint64(max(c.Size, 0))), c.Duration.Round(time.Second), c.Read.Round(time.Second), Paren(c.Warning))
}

// RestoreRequest asks for an in-place restore of the cluster.
type RestoreRequest struct {
	// To is a time with its zone, latest, or point:NAME.
	To string `json:"to,omitempty"`
	// Undo, instead of To, reverts the last restore.
	Undo bool `json:"undo,omitempty"`
	// Discard overwrites the current data, for when there is no space for a second copy.
	Discard bool `json:"discard,omitempty"`
	// Offline stops PostgreSQL before the copy, so that no commit succeeds that the restore then discards.
	Offline bool `json:"offline,omitzero"`
	// AllowDataLoss restores the latest state even if a newer copy is known, which the restore cannot use.
	AllowDataLoss bool `json:"allow_data_loss,omitzero"`
	// RequestID is chosen by a script. A retry with the same value starts no second restore.
	RequestID string `json:"request_id,omitzero"`
	// Asked is when the operator issued the command; zero means now. Targets such as "10 min ago" are relative to it, however
	// long the confirmation prompt takes.
	Asked time.Time `json:"asked,omitzero"`
}

// Restored is the result of a [RestoreRequest].
type Restored struct {
	Node string `json:"node"`         // the primary, which ran the restore
	To   string `json:"to,omitempty"` // recovery target; "" for an undo
	// Newest is the time of the last restored commit; zero if unknown.
	Newest   time.Time `json:"newest,omitzero"`
	Timeline uint32    `json:"timeline"`        // the new timeline
	Aside    string    `json:"aside,omitempty"` // path of the previous data on Node; "" if overwritten
	// Until is when the previous data is deleted, unless its space is needed sooner.
	Until time.Time `json:"aside_until,omitzero"`
}

// Undo describes the last in-place restore while it can be reverted.
type Undo struct {
	To   string    `json:"to"`   // recovery target
	At   time.Time `json:"at"`   // when the database was stopped for the restore
	Node string    `json:"node"` // node that holds the previous data
	// Until is when the previous data is deleted, unless its space is needed sooner.
	Until time.Time `json:"until"`
}

// String describes the restore and how to revert it.
func (u Undo) String() string {
	return fmt.Sprintf("to %s, at %s: pgha restore undo can revert it until %s, unless %s runs low on disk space first",
		u.To, TargetTime(u.At), formatDateTime(u.Until), u.Node)
}

// Restoring is the status of a running in-place restore.
type Restoring struct {
	What  string    `json:"what"`
	Since time.Time `json:"since"`
	Node  string    `json:"node"`
	// Serves is set while clients are served.
	Serves bool `json:"serves,omitempty"`
	// GoOn is the command that resumes an interrupted restore.
	GoOn string `json:"go_on"`
	// Stopped is set if no reachable node runs the restore.
	Stopped bool `json:"stopped,omitempty"`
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

// PathBeside is the root-only endpoint that lists side instances.
const PathBeside = "/v1/beside"

// Beside lists the side instances on all data nodes.
func (l *Local) Beside(ctx context.Context) ([]Beside, error) {
	return fetch[[]Beside](ctx, l, http.MethodGet, PathBeside, nil)
}

// PathRestoreCheck is the root-only endpoint for the last restore check.
const PathRestoreCheck = "/v1/restore-check"

// RestoreCheck returns the last restore check, nil if there was none.
func (l *Local) RestoreCheck(ctx context.Context) (*RestoreCheck, error) {
	return fetch[*RestoreCheck](ctx, l, http.MethodGet, PathRestoreCheck, nil)
}
