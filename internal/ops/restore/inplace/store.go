package inplace

import (
	"context"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/selection"
)

// Key is the etcd key of the state of in-place restores, relative to the cluster prefix.
const Key = "restores"

// Store keeps the cluster's record of in-place restores in etcd, and caches it.
type Store struct {
	*ops.StoredState[restoreState]
	n *node.Node
}

// NewStore returns a node's Store.
func NewStore(n *node.Node) *Store {
	return &Store{ops.NewStoredState[restoreState](n, Key, "the restore"), n}
}

// Forks returns the timeline switches of earlier restores, oldest first.
func (s *Store) Forks() []selection.Fork {
	if state := s.Cached(); state != nil {
		return state.Forks
	}
	return nil
}

// SegmentSize returns the WAL segment size that a running restore has recorded, or 0.
func (s *Store) SegmentSize() uint64 {
	if state := s.Cached(); state != nil && state.Current != nil {
		return state.Current.SegmentSize
	}
	return 0
}

// SavedForks is [Store.Forks] for a cluster's saved etcd keys.
func SavedForks(ctx context.Context, keys *cluster.Reader) []selection.Fork {
	var state restoreState
	_, _, _ = keys.Value(ctx, Key, &state) // without them, the archive alone decides the timeline
	return state.Forks
}

// Load reads the restore state into w in each reconcile pass.
func (s *Store) Load(ctx context.Context, store *cluster.Reader, w *node.World) error {
	state, err := s.Read(ctx, store)
	if err != nil {
		return err
	}
	w.Restoring, w.RestoredAt, w.Undo = state.status(), time.Time{}, state.undoStatus()
	if u := w.Undo; u != nil && !node.HasMember(w.Members, u.Node) {
		w.Undo = nil // the former data left with its node
	}
	if n := len(state.Forks); n > 0 {
		w.RestoredAt = state.Forks[n-1].At
	}
	if state.Last != nil {
		w.RestoredOn = state.Last.Node
	}
	return nil
}

// save stores the state with [ops.StoredState.Put], caches it and triggers a reconcile pass.
func (s *Store) save(ctx context.Context, state restoreState, rev int64, extraOps ...clientv3.Op) error {
	state.Forks = state.Forks[max(0, len(state.Forks)-maxForks):]
	err := s.Put(ctx, state, rev, nil, extraOps...)
	if err == nil {
		s.SetCached(state)
		s.n.Wake()
	}
	return err
}

// restoreState is the cluster's record of in-place restores.
type restoreState struct {
	Current *operation       `json:"now,omitempty"`  // in progress
	Last    *operation       `json:"last,omitempty"` // the previous operation
	Forks   []selection.Fork `json:"turns,omitempty"`
}

// maxForks limits the recorded forks. It exceeds the number of restores within a backup's retention.
const maxForks = 500

// resolveTarget returns the stored target if text repeats that of an interrupted restore. Otherwise "10 min ago" would mean a
// later time on resume.
func (state restoreState) resolveTarget(text string) string {
	if state.Current != nil && !state.Current.Undo && state.Current.RawTo == strings.TrimSpace(text) {
		return state.Current.To
	}
	return text
}

// lastApplied returns the operation that an undo reverts, or nil.
func (state restoreState) lastApplied() *operation {
	if state.Current != nil && (state.Current.Phase == phaseStart || state.Current.Phase == phaseFollow) {
		return state.Current
	}
	return state.Last
}

// afterAbort returns the state without the current operation. If the previous restore had not served yet, it becomes current
// again: the replicas have the former data and must not be promoted.
func (state restoreState) afterAbort() restoreState {
	nodeLost := state.Current != nil && !state.Current.isBeforeSwap() // nothing else allows an abort so late
	state.Current = nil
	lastNeverServed := state.Last != nil && state.Last.Phase == phaseStart
	if lastNeverServed && !nodeLost {
		state.Current = state.Last
	}
	return state
}

// status returns the API view of the current operation, or nil.
func (state restoreState) status() *api.Restoring {
	if state.Current == nil {
		return nil
	}
	op := state.Current
	servesClients := op.Phase == phaseStopReplicas || op.Phase == phaseFollow
	return &api.Restoring{What: op.String(), Since: op.Since, Node: op.Node, Serves: servesClients, GoOn: op.resumeCommand()}
}
