package patroni

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// BootstrapAction is the next step for a bootstrap that may have been interrupted.
type BootstrapAction int

// Perform an action only while Patroni is stopped on this node, then decide again.
const (
	// BootstrapNothing: Patroni may start.
	BootstrapNothing BootstrapAction = iota
	// BootstrapWait: a bootstrap may be in progress; check again later.
	BootstrapWait
	// BootstrapStopPostgres: stop the PostgreSQL that runs in the data directory.
	BootstrapStopPostgres
	// BootstrapRepair: move the data directory aside if it is not empty, then
	// delete the initialize key on condition that its value is still empty.
	BootstrapRepair
	// BootstrapRefuse: do not start Patroni; an operator must intervene.
	BootstrapRefuse
)

// DataDirState classifies the contents of a data directory.
type DataDirState int

// The states of a data directory.
const (
	DataDirEmpty   DataDirState = iota // absent or empty
	DataDirPartial                     // unfinished, or without a valid global/pg_control or PG_VERSION
	DataDirValid                       // a valid global/pg_control
)

// String names the state.
func (s DataDirState) String() string {
	return [...]string{"empty", "partial", "valid"}[s]
}

// BootstrapObservation is the input of DecideBootstrapRepair.
type BootstrapObservation struct {
	Initialized bool   // the initialize key exists
	SystemID    string // its value; empty during a bootstrap
	Leader      string // the leader key's value, empty when absent

	BootstrapNode bool // this node bootstraps the cluster
	// Pending is this node's on-disk record that it let Patroni bootstrap into an empty directory and has not seen the cluster
	// initialised since. Nothing else distinguishes a real database from an initdb that was interrupted after writing a valid
	// pg_control.
	Pending bool

	PatroniRunning  bool // on this node
	PostgresRunning bool // in this node's data directory
	DataDir         DataDirState
}

// DecideBootstrapRepair decides whether an interrupted bootstrap must be undone, and returns the reason. Patroni's initialize key
// has no lease: if its creator dies during initdb, the key stays empty and every node waits forever.
func DecideBootstrapRepair(o BootstrapObservation) (BootstrapAction, string) {
	switch {
	case o.Leader != "":
		return BootstrapNothing, fmt.Sprintf("the cluster has a primary, %s", o.Leader)
	case o.Initialized && o.SystemID != "":
		return BootstrapNothing, fmt.Sprintf("the cluster is initialised with system identifier %s", o.SystemID)
	case !o.BootstrapNode:
		return BootstrapNothing, "another node bootstraps the cluster"
	case o.PatroniRunning:
		return BootstrapWait, "Patroni is running and may be bootstrapping the cluster"
	case o.DataDir == DataDirValid && !o.Pending:
		return BootstrapNothing, "the data directory contains an existing database"
	case o.PostgresRunning && !o.Pending:
		return BootstrapRefuse, "PostgreSQL is running in a data directory without a valid control file"
	case o.PostgresRunning:
		return BootstrapStopPostgres, "PostgreSQL is still running from the unfinished bootstrap"
	case o.DataDir == DataDirEmpty && !o.Initialized:
		return BootstrapNothing, "no bootstrap has been started"
	case o.DataDir == DataDirPartial && !o.Initialized && !o.Pending:
		return BootstrapRefuse, "the data directory contains files but no database, and no bootstrap was started: " +
			"empty it or move it away"
	default:
		return BootstrapRepair, "a bootstrap on this node was interrupted"
	}
}

// MoveAsideFailed renames dir to an unused sibling name with the suffix ".failed-TIME" and returns that name. The parent must
// exist. If dir does not, the error wraps fs.ErrNotExist.
func MoveAsideFailed(dir string) (string, error) { return moveAside(dir, failedSuffix) }

// SetAside is like MoveAsideFailed for an intact directory. The suffix is ".aside-TIME".
func SetAside(dir string) (string, error) { return moveAside(dir, asideSuffix) }

func moveAside(dir, suffix string) (string, error) {
	dir = filepath.Clean(dir)
	base := oldDataPath(dir, suffix, time.Now())
	for i := 0; ; i++ {
		to := base
		if i > 0 {
			to = fmt.Sprintf("%s.%d", base, i)
		}
		if _, err := os.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
			if err != nil {
				return "", fmt.Errorf("move %s aside: %w", dir, err)
			}
			continue
		}
		if err := MoveDataDir(dir, to); err != nil {
			return "", fmt.Errorf("move %s aside: %w", dir, err)
		}
		return to, nil
	}
}
