package major

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pgha/api"
)

// phase is a stage of a major upgrade or its rollback.
type phase string

const (
	// phasePrepare allows clients a long wait, and prevents failover by stopping Patroni on the replicas. The primary serves.
	phasePrepare phase = "ready"
	// phaseHalt stops the primary and lets its last WAL reach the replicas.
	phaseHalt phase = "halt"
	// phaseLink runs pg_upgrade on the primary. All nodes are stopped with the same data.
	phaseLink phase = "link"
	// phaseAborted follows an interruption or failure before phaseLink completed. The cluster is unchanged.
	phaseAborted phase = "gave up"
	// phaseStart starts the new version. Its writes exist on a single node.
	phaseStart phase = "start"
	// phaseCopy means that the new version serves while the replicas clone it.
	phaseCopy phase = "copy"
	// phaseAwaitFinish means that all nodes run the new version and a rollback is possible.
	phaseAwaitFinish phase = "kept"
	// phasePrepareRollback allows clients a long wait. All servers keep running.
	phasePrepareRollback phase = "turn"
	// phaseRollbackHalt stops all nodes.
	phaseRollbackHalt phase = "leave"
	// phaseRollbackStart starts the old version on the retained data.
	phaseRollbackStart phase = "back"
	// phaseRollbackFollow means that the old version serves while the replicas follow or clone it.
	phaseRollbackFollow phase = "follow"
)

// upgradeState is the state of an upgrade in etcd.
type upgradeState struct {
	Phase phase `json:"phase"`
	From  int   `json:"from"`
	To    int   `json:"to"`
	// Node runs pg_upgrade, and RollbackNode retains the old data.
	Node         string `json:"node"`
	RollbackNode string `json:"keeper"`
	// OldID and NewID are the system identifiers before and after the upgrade.
	OldID string    `json:"old_id"`
	NewID string    `json:"new_id,omitempty"`
	Since time.Time `json:"since"`
	Actor string    `json:"actor"`
	// Cutover is when the old version stopped, at Checkpoint. Later writes exist only in the new version.
	Cutover    time.Time `json:"cut,omitzero"`
	Checkpoint string    `json:"checkpoint,omitempty"`
	// Served is when the new version began to serve.
	Served time.Time `json:"served,omitzero"`
	// Changed is when the cluster's major version last changed.
	Changed time.Time `json:"changed,omitzero"`
	// RemovedSettings are the cluster settings that the new version does not support, with their values.
	RemovedSettings map[string]string `json:"lacks,omitempty"`
	// LastPrimary is the primary at the start of the rollback.
	LastPrimary string `json:"last,omitempty"`
	// KeepAll makes every node keep its data of the new version, because the copy on LastPrimary could not be checked.
	KeepAll bool `json:"keep_all,omitempty"`
	// Discard makes the rollback delete the data written to the new version.
	Discard     bool   `json:"discard,omitempty"`
	AbortReason string `json:"why,omitempty"`
}

// mode selects the processes that may run on a node.
type mode int

const (
	modeRunning      mode = iota // Patroni and PostgreSQL
	modePostgresOnly             // without Patroni, which could promote it
	modeStopped
)

// decideMode returns a node's mode. Failover is impossible until the old version has stopped everywhere, so the upgraded node has
// every acknowledged commit. Then a single node starts and the others follow it.
func decideMode(state upgradeState, node string) mode {
	switch state.Phase {
	case phasePrepare:
		if node == state.Node {
			return modeRunning
		}
		return modePostgresOnly
	case phaseHalt:
		if node == state.Node {
			return modeStopped
		}
		return modePostgresOnly
	case phaseLink, phaseRollbackHalt:
		return modeStopped
	case phaseStart:
		if node != state.Node {
			return modeStopped
		}
	case phaseRollbackStart:
		if node != state.RollbackNode {
			return modeStopped
		}
	}
	return modeRunning
}

// decideMajor returns the version that a node must use, or 0 to keep its current version.
func decideMajor(state upgradeState, node string) int {
	switch state.Phase {
	case phasePrepare, phaseHalt, phaseLink, phaseAborted, phaseRollbackFollow:
		return state.From
	case phaseStart:
		if node == state.Node {
			return state.To
		}
		return state.From
	case phaseCopy, phaseAwaitFinish, phasePrepareRollback:
		return state.To
	case phaseRollbackStart:
		if node == state.RollbackNode {
			return state.From
		}
	}
	return 0
}

// canAbort reports whether all nodes can return to their old data without loss.
func (state upgradeState) canAbort() bool {
	return state.Phase == phasePrepare || state.Phase == phaseHalt || state.Phase == phaseLink
}

func (state upgradeState) isServing() bool {
	switch state.Phase {
	case phaseHalt, phaseLink, phaseStart, phaseRollbackHalt, phaseRollbackStart:
		return false
	}
	return true
}

// topology is the cluster as observed from the primary.
type topology struct {
	primary       string // "" if no node accepts writes
	replicasReady bool   // all follow, with a sync standby if required
}

// decideNextPhase returns the next automatic phase, or "" if none is due.
func decideNextPhase(state upgradeState, s topology) phase {
	switch {
	case state.Phase == phaseStart && s.primary == state.Node:
		return phaseCopy
	case state.Phase == phaseCopy && s.primary != "" && s.replicasReady:
		return phaseAwaitFinish
	case state.Phase == phaseRollbackStart && s.primary == state.RollbackNode:
		return phaseRollbackFollow
	}
	return ""
}

// status returns the API view of the upgrade, or nil if none is active.
func (state upgradeState) status() *api.MajorUpgrade {
	if state.Phase == "" || state.Phase == phaseAborted {
		return nil
	}
	u := &api.MajorUpgrade{From: state.From, To: state.To, Phase: string(state.Phase), Since: state.Since, Node: state.Node,
		Keeper: state.RollbackNode, Cut: state.Cutover, Serves: state.isServing()}
	u.Back = state.Phase == phasePrepareRollback || state.Phase == phaseRollbackHalt ||
		state.Phase == phaseRollbackStart || state.Phase == phaseRollbackFollow
	u.Done = state.Phase == phaseAwaitFinish
	u.GoOn = fmt.Sprintf("pgha upgrade postgres --to %d", state.To)
	if u.Back {
		u.GoOn = "pgha upgrade postgres --back"
	}
	return u
}

// resume returns the state for a cluster whose database differs from the stored state. The result adapts the repository and
// settings to major. ok is false for pre-upgrade data unless the operator chose it.
func (state upgradeState) resume(id string, major int, chosen bool, now time.Time) (next upgradeState, ok bool) {
	if id == state.OldID && !chosen {
		return state, false
	}
	next = upgradeState{Phase: phaseRollbackFollow, From: major, Changed: now}
	if state.From == major {
		next.To, next.RemovedSettings = state.To, state.RemovedSettings
	}
	return next, true
}

// dirForVersion replaces the path element named after version from with to. It fails if there is no such element.
func dirForVersion(dir string, from, to int) (string, error) {
	parts := strings.Split(filepath.Clean(dir), "/")
	for i := len(parts) - 1; i > 0; i-- {
		if parts[i] == strconv.Itoa(from) {
			parts[i] = strconv.Itoa(to)
			return strings.Join(parts, "/"), nil
		}
	}
	return "", fmt.Errorf("the path %s has no directory named after version %d, so the path for %d cannot be derived: "+
		"move the data to …/%d/… first (postgres.data_dir in pgha.yml)", dir, from, to, from)
}

func binDirForVersion(dir string, from, to int) string {
	if other, err := dirForVersion(dir, from, to); err == nil {
		return other
	}
	return fmt.Sprintf("/usr/lib/postgresql/%d/bin", to)
}
