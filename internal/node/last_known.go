package node

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// Maximum age of the saved state while only WAL positions change, and while nothing changes.
const knownSaveInterval, knownIdleSaveInterval = 10 * time.Second, time.Minute

// KnownState is the cluster state that a node last saw with a quorum.
type KnownState struct {
	At       time.Time         `json:"at"`
	Revision int64             `json:"revision"` // etcd revision
	Record   *gate.Record      `json:"gate,omitempty"`
	Leader   string            `json:"leader,omitempty"`
	Sync     patroni.SyncState `json:"sync"`
	Async    bool              `json:"async"`
	Optime   uint64            `json:"optime"` // the primary's last published WAL position
	Position uint64            `json:"position"`
	// Repositories has the last one that each other member has reported since a primary last wrote. The map is never modified.
	Repositories map[string]api.Repository `json:"repositories,omitempty"`
}

// Commits returns where the acknowledged commits were at that time.
func (k KnownState) Commits() gate.Commits {
	return gate.View{Record: k.Record, Sync: gateSync(k.Sync), Synchronous: !k.Async}.Commits()
}

type knownStateCache struct {
	mu     sync.Mutex
	latest KnownState
	saved  KnownState
}

// LoadKnownState reads the state that the previous daemon saved.
func (n *Node) LoadKnownState() error {
	n.known.mu.Lock()
	defer n.known.mu.Unlock()
	err := fsx.ReadJSON(n.Paths.Known(), &n.known.latest)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// LastKnown returns the state that this node last saw with a quorum. At is zero if there is none.
func (n *Node) LastKnown() KnownState {
	n.known.mu.Lock()
	defer n.known.mu.Unlock()
	return n.known.latest
}

// RecordKnownState saves the state of a cluster that has a quorum. record is the gate record at the given etcd revision, and
// position is the local WAL position.
func (n *Node) RecordKnownState(w World, record []byte, revision int64, position uint64) error {
	k := KnownState{At: time.Now().UTC().Truncate(time.Second), Revision: revision, Leader: w.View.Leader, Sync: w.View.Sync,
		Async: w.Settings.Async, Optime: w.View.Status.Optime, Position: position}
	if len(record) > 0 {
		r, err := gate.ParseRecord(record)
		if err != nil {
			return err
		}
		r.Acked = gate.Watermark{} // changes with every renewal; a new generation starts without it
		k.Record = &r
	}
	n.known.mu.Lock()
	defer n.known.mu.Unlock()
	k.Position = max(k.Position, n.known.latest.Position) // monotonic; a starting PostgreSQL reports none
	if k.Optime == n.known.latest.Optime {                // otherwise a primary has run since
		k.Repositories = n.known.latest.Repositories
	}
	n.known.latest = k
	old, interval := n.known.saved, knownSaveInterval
	if k.Optime == old.Optime && k.Position == old.Position {
		interval = knownIdleSaveInterval
	}
	if k.At.Sub(old.At).Abs() < interval && fsx.SameJSON(old.withoutVolatileFields(), k.withoutVolatileFields()) {
		return nil
	}
	if err := fsx.UpdateJSON(n.Paths.Known(), k, 0o600); err != nil {
		return fmt.Errorf("save the cluster state: %w", err)
	}
	n.known.saved = k
	n.Problem(api.CodeStateCache, nil) // a corrupt file has been replaced
	return nil
}

// rememberRepository keeps what a member reports during an outage, because its host may be switched off before the operator decides.
func (n *Node) rememberRepository(name string, r api.Repository) {
	if r.State == "" {
		return
	}
	n.known.mu.Lock()
	defer n.known.mu.Unlock()
	seen := map[string]api.Repository{}
	maps.Copy(seen, n.known.latest.Repositories)
	seen[name] = r
	n.known.latest.Repositories = seen
}

// withoutVolatileFields returns only the fields whose changes must be saved immediately.
func (k KnownState) withoutVolatileFields() KnownState {
	k.At = time.Time{}
	k.Revision = 0
	k.Optime = 0
	k.Position = 0
	if k.Record != nil {
		r := *k.Record
		r.Seq, r.PromiseMS = 0, 0
		k.Record = &r
	}
	return k
}

// CommitCoverage describes whether a node has every acknowledged commit, as far as the node can know.
type CommitCoverage struct {
	Complete bool   `json:"complete"`
	Text     string `json:"text"`
	Lacks    uint64 `json:"lacks_bytes,omitempty"` // lower bound, if not Complete
}

// EvaluateCoverage derives the coverage of node self from its last known state. Later changes cannot be known: a node that was
// partitioned before the others were lost sees only the state before the partition.
func EvaluateCoverage(self string, k KnownState) CommitCoverage {
	at := k.At.Local().Format(time.DateTime)
	if k.At.IsZero() {
		at = "an unknown time"
	}
	if k.Record == nil {
		return CommitCoverage{Text: "this node does not know which node was the primary, so it may lack acknowledged commits"}
	}
	commits := k.Commits()
	primary := commits.Last
	if k.Record.Owner == self || commits.DecideLoss(self, nil) == gate.LossNone {
		role := "the synchronous replica of " + primary
		if k.Record.Owner == self || primary == self {
			role = "the primary"
		}
		return CommitCoverage{Complete: true, Text: fmt.Sprintf("this node was %s at %s, when it last had a quorum: "+
			"it has every commit that was acknowledged until then", role, at)}
	}
	coverage := CommitCoverage{}
	reason := "was not a synchronous replica"
	if k.Async {
		reason = "was an asynchronous replica"
	}
	coverage.Text = fmt.Sprintf("this node %s of %s at %s, when it last had a quorum: it may lack commits that %s has acknowledged",
		reason, primary, at, primary)
	if k.Position > 0 && k.Optime > k.Position {
		coverage.Lacks = k.Optime - k.Position
		coverage.Text += fmt.Sprintf(", at least %s of WAL and all later writes", config.FormatBytes(coverage.Lacks))
	} else {
		coverage.Text += " since"
	}
	return coverage
}
