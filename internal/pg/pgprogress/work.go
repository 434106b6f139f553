// Package pgprogress observes the long work of a PostgreSQL server from outside, because a server that recovers or shuts down answers no
// query, and no view shows the progress of a checkpoint.
package pgprogress

import (
	"context"
	"time"

	"pgha/internal/base/stall"
)

// Kind is work whose duration grows with the data.
type Kind string

// The kinds of work. The replay of a streaming standby is none of them, because it has no end.
const (
	Checkpoint Kind = "checkpoint" // or a restartpoint
	Recovery   Kind = "recovery"   // after a crash or a copy, from the archive, or in a promotion
	Shutdown   Kind = "shutdown"
	Transfer   Kind = "transfer" // pg_basebackup or pg_rewind fills the data directory
)

// Work is what a server is busy with. The zero value means nothing.
type Work struct {
	Kind Kind `json:"kind"`
	// PID identifies the attempt: it is the server's main process, or the program that transfers.
	PID int `json:"pid"`
	// Steps counts the samples that found progress.
	Steps uint64 `json:"steps"`
	// Elapsed is the time since the first sample of this work, and Idle that since its last progress.
	Elapsed time.Duration `json:"elapsed_ns"`
	Idle    time.Duration `json:"idle_ns,omitempty"`
	// Written counts bytes since the first sample.
	Written uint64 `json:"written_bytes,omitempty"`
	// WALLeft is the size of the local segments that a recovery has not finished, or 0 if it is unknown.
	WALLeft uint64 `json:"wal_left_bytes,omitempty"`
}

// maxAttempts is the number of processes whose work counts as progress. A former primary may need four: for crash recovery, a rewind,
// a copy and its recovery. Without a limit, a server that fails at the same point each time would never count as stuck.
const maxAttempts = 10

// Follow returns a probe for the work that current returns.
func Follow(current func() Work) stall.Probe {
	var last Work
	attempts := map[int]bool{}
	return func(context.Context) bool {
		work := current()
		advanced := work.Steps > 0 && (work.Steps != last.Steps || work.PID != last.PID)
		last = work
		if advanced {
			attempts[work.PID] = true
		}
		return advanced && len(attempts) <= maxAttempts
	}
}

// Probe returns a probe for the server of a local data directory. Timed checkpoints count too, so use it only while the caller waits
// for a start, a stop or a checkpoint.
func Probe(dataDir string) stall.Probe {
	var meter Meter
	return Follow(func() Work { return meter.Sample(dataDir, 0, time.Now()) })
}
