package integrity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Key is the etcd key of the nodes' records, relative to the cluster prefix.
const Key = "data-integrity"

// states has the state of each data node, by name.
type states = map[string]api.DataState

// record is a stored state.
type record struct {
	// Copy identifies the files that the state describes: see [copyID].
	Copy string `json:"copy"`
	api.DataState
}

// copyID changes when all data is replaced by a restore or a major upgrade, and when another host takes the member's name.
func copyID(w node.World, m cluster.Member) string {
	return fmt.Sprintf("%d/%d/%d", m.JoinedAt.Unix(), max(w.RestoredAt.Unix(), 0), max(w.MajorChangedAt.Unix(), 0))
}

// currentStates omits the records of files that no node uses any more.
func currentStates(w node.World, records map[string]record) states {
	current := states{}
	for _, m := range w.Members {
		switch r := records[m.Name]; {
		case r.Copy == copyID(w, m):
			current[m.Name] = r.DataState
		case r.IsDamaged() && isKeptByRestore(w, m, r):
			current[m.Name] = api.DataState{Intact: r.Intact, Reported: "it was damaged before the restore"}
		}
	}
	return current
}

// isKeptByRestore reports whether a record describes a replica before a finished restore, which has at most rewound its files.
func isKeptByRestore(w node.World, m cluster.Member, r record) bool {
	parts := strings.Split(r.Copy, "/")
	if len(parts) != 3 || w.RestoreUnfinished() || w.RestoredOn == "" || w.RestoredOn == m.Name {
		return false
	}
	parts[1] = strconv.FormatInt(w.RestoredAt.Unix(), 10)
	return strings.Join(parts, "/") == copyID(w, m)
}

func load(ctx context.Context, store *cluster.Reader, w *node.World) error {
	var records map[string]record
	if _, _, err := store.Value(ctx, Key, &records); err != nil {
		return err
	}
	w.Data = currentStates(*w, records)
	return nil
}

func storedRecords(n *node.Node) *ops.StoredState[map[string]record] {
	return ops.NewStoredState[map[string]record](n, Key, "the verification of the data")
}

// fetch reads the states with a quorum.
func fetch(ctx context.Context, n *node.Node) (states, error) {
	records, _, err := storedRecords(n).FetchWithRetry(ctx)
	return currentStates(n.World(), records), err
}

// update stores a change, which may be called again if another node writes meanwhile. The next status of this node shows the result.
func update(ctx context.Context, n *node.Node, change func(states)) (states, error) {
	for {
		changed, err := tryUpdate(ctx, n, change)
		if errors.Is(err, cluster.ErrConflict) && ctx.Err() == nil {
			continue
		}
		if err == nil {
			n.Wake()
			poll.Holds(ctx, 5*time.Millisecond, ops.QuorumTimeout, func() bool { return fsx.SameJSON(n.World().Data, changed) })
		}
		return changed, err
	}
}

func tryUpdate(ctx context.Context, n *node.Node, change func(states)) (states, error) {
	records, revision, err := storedRecords(n).FetchWithRetry(ctx)
	if err != nil {
		return nil, err
	}
	w := n.World()
	current := currentStates(w, records)
	before := OpenPeriods(current, w.View.Leader)
	change(current)
	// The periods are stored first, so that no repair can erase the suspicion.
	periods := slices.Concat(before, OpenPeriods(current, w.View.Leader))
	if err := RecordEvidence(ctx, n, periods.Dated(n.Now())); err != nil {
		return nil, err
	}
	records = map[string]record{}
	for _, m := range w.Members {
		if state, ok := current[m.Name]; ok {
			records[m.Name] = record{Copy: copyID(w, m), DataState: state}
		}
	}
	return current, storedRecords(n).Put(ctx, records, revision, nil)
}

// updateNode is like update for one node.
func updateNode(ctx context.Context, n *node.Node, name string, change func(*api.DataState)) error {
	_, err := update(ctx, n, func(all states) {
		state := all[name]
		change(&state)
		all[name] = state
	})
	return err
}
