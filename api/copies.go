package api

import (
	"cmp"
	"slices"
	"time"

	"pgha/internal/gate"
)

// DataDirState says what a data node's data directory holds. It is empty if that is unknown, as for a node of version 0.5.0.
type DataDirState string

// The values of [DataDirState].
const (
	DataDirPresent DataDirState = "present"
	// DataDirMissing means that the directory is absent or empty, or holds only stray files or an unfinished copy.
	DataDirMissing DataDirState = "missing"
	// DataDirBroken means that the database has lost a part without which it cannot start. The rest may have the newest commits.
	DataDirBroken DataDirState = "broken"
	// DataDirUnmounted means that the file system that held the database is not mounted. The data may be intact.
	DataDirUnmounted DataDirState = "unmounted"
)

// DataDir describes a node's data directory, whether or not PostgreSQL runs.
type DataDir struct {
	State DataDirState `json:"state,omitempty"`
	// Path is the data directory, or the mount point that is not mounted.
	Path string `json:"path,omitempty"`
	// Lacks names the file or directory that broken data has lost.
	Lacks string `json:"lacks,omitempty"`
	// Blocked is set if the node will not replace missing or broken data with a copy of the primary by itself.
	Blocked bool `json:"blocked,omitempty"`
	// Kept is the newest directory that was moved aside because it may have data that the primary lacks.
	Kept string `json:"kept,omitempty"`
}

// IsAbsent reports whether it is known that no complete database is there.
func (d DataDir) IsAbsent() bool {
	return d.State == DataDirMissing || d.State == DataDirBroken || d.State == DataDirUnmounted
}

// RepositoryState says whether a node can restore from its backup repository. It is empty until the node has looked.
type RepositoryState string

// The values of [RepositoryState].
const (
	RepositoryRestorable  RepositoryState = "restorable"
	RepositoryEmpty       RepositoryState = "empty" // there is no repository, or it has no backup
	RepositoryUnreachable RepositoryState = "unreachable"
)

// Repository is what a data node has seen of its backup repository while the cluster has no primary.
type Repository struct {
	State RepositoryState `json:"state,omitempty"`
	// Local is set for the repository on the node's own disk.
	Local bool `json:"local,omitempty"`
	// From is the earliest time from which the WAL is complete.
	From time.Time `json:"from,omitzero"`
	// LastWAL is the name of the newest WAL file that a restore reaches, and Until the time at which it was archived.
	LastWAL string    `json:"last_wal,omitempty"`
	Until   time.Time `json:"until,omitzero"`
	// Timeline and LSN are the end of that file. Its last record may end earlier.
	Timeline int    `json:"timeline,omitempty"`
	LSN      uint64 `json:"lsn,omitempty"`
	// Problem says why the repository is unreachable.
	Problem string `json:"problem,omitempty"`
	// OwnWAL is the end of the WAL in the node's data directory. It is zero if there is none, or if it could not be read.
	OwnWAL gate.Position `json:"own_wal,omitzero"`
	// Continued is how far that WAL continues the repository without a gap. A restore on the node replays it too.
	Continued gate.Position `json:"continued,omitzero"`
}

// Compare returns a positive number if r reaches a newer state than other.
func (r Repository) Compare(other Repository) int {
	return ComparePositions(r.End(), other.End())
}

// End returns the end of the archived WAL.
func (r Repository) End() gate.Position { return gate.Position{Timeline: r.Timeline, LSN: r.LSN} }

// Reach returns how far a restore on the node gets.
func (r Repository) Reach() gate.Position { return NewestPosition(r.End(), r.Continued) }

// Covers reports whether a restore on the node gets as far as WAL that ends at end. An unknown end is not covered.
func (r Repository) Covers(end gate.Position) bool { return end.LSN != 0 && r.Reach().Reaches(end) }

// ComparePositions returns a positive number if a is newer than b.
func ComparePositions(a, b gate.Position) int {
	return cmp.Or(cmp.Compare(a.Timeline, b.Timeline), cmp.Compare(a.LSN, b.LSN))
}

// NewestPosition returns the newest of one or more positions.
func NewestPosition(all ...gate.Position) gate.Position { return slices.MaxFunc(all, ComparePositions) }
