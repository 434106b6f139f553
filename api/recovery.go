package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/snapfile"
	"pgha/internal/model/config"
)

// RecoverRequest asks to start a new cluster generation from this node.
type RecoverRequest struct {
	// File is the snapshot to restore; "" = this node's etcd data.
	File string `json:"file,omitempty"`
	// AllowDataLoss proceeds even if this node may lack acknowledged commits.
	AllowDataLoss bool `json:"allow_data_loss,omitempty"`
	// Older restores the snapshot even if a newer snapshot is available.
	Older bool `json:"older,omitempty"`
	// Detach makes this node a copy that shares nothing with the original cluster.
	Detach     bool             `json:"detach,omitzero"`
	Repository RepositoryChoice `json:"repository,omitzero"`
}

// RepositoryChoice says how a new generation treats what others have written to the backup repository.
type RepositoryChoice struct {
	// TakeOver proceeds although another node may still write to the repository. That node's cluster then stops.
	TakeOver bool `json:"take_over,omitzero"`
	// Overrule replaces a later generation, whose commits are lost.
	Overrule bool `json:"overrule,omitzero"`
	// NoReplay gives up the archived commits that this node lacks.
	NoReplay bool `json:"no_replay,omitzero"`
}

// RecoverySource describes a data node as the source of a new generation. Text is empty if that is unknown.
type RecoverySource struct {
	// Complete and Text are the Complete and Holds of the node's [RecoverPlan].
	Complete bool   `json:"complete,omitempty"`
	Text     string `json:"text,omitempty"`
	// Unusable says why PostgreSQL would not start on the node's data.
	Unusable string `json:"unusable,omitempty"`
	// Snapshot is the path of the newest snapshot that the node can restore.
	Snapshot string `json:"snapshot,omitempty"`
	// NeedsSnapshot is set if the node's own etcd data cannot be read.
	NeedsSnapshot bool `json:"needs_snapshot,omitempty"`
	// Timeline and LSN are the end of the node's WAL, also while PostgreSQL is stopped. They are 0 if unknown.
	Timeline int    `json:"timeline,omitempty"`
	LSN      uint64 `json:"lsn,omitempty"`
}

// RecoverPlan previews a recovery or explains why it is refused.
type RecoverPlan struct {
	Refusal    string        `json:"refusal,omitempty"`
	Node       string        `json:"node"`
	Cluster    string        `json:"cluster"`
	Generation uint64        `json:"generation"` // the new generation
	Lost       []string      `json:"lost"`       // members that would be declared lost
	Complete   bool          `json:"complete"`   // this node has every acknowledged commit, as far as it can know
	Holds      string        `json:"holds"`      // human-readable form of Complete
	Snapshot   *SnapshotInfo `json:"snapshot,omitempty"`
	Warnings   []string      `json:"warnings,omitempty"`
	// Repository says what the backup repository holds, and what the recovery does about it.
	Repository []string `json:"repository,omitempty"`
	Detached   bool     `json:"detached,omitempty"`
}

// Plan returns the human-readable form of p, including the checks that only the operator can make.
func (p RecoverPlan) Plan() Plan {
	from := "its local etcd data"
	if s := p.Snapshot; s != nil {
		from = fmt.Sprintf("the snapshot %s, taken on %s at %s (revision %d)",
			s.File, s.Node, s.At.Local().Format(time.DateTime), s.Revision)
	}
	out := Plan{
		Title: fmt.Sprintf("Start generation %d of cluster %q on %s, from %s", p.Generation, p.Cluster, p.Node, from),
		Steps: []string{"Data: " + p.Holds + "."},
	}
	out.Steps = append(out.Steps, p.Repository...)
	if p.Detached {
		out.Title += ", as a detached cluster"
		out.Steps = append(out.Steps, "It loses its backup settings, floating address, notification targets and strict mode.",
			"Its subscriptions, foreign servers and scheduled jobs are disconnected. The original's nodes never learn of it.")
		out.Warning = "This cannot be undone: run it only on a cloned VM."
	} else if len(p.Lost) > 0 {
		out.Steps = append(out.Steps,
			fmt.Sprintf("Lost: %s. These nodes are permanently removed from the member list; to return, "+
				"they must be reset and join again.", strings.Join(p.Lost, ", ")))
		out.Warning = fmt.Sprintf("%s reaches none of these nodes in service, but they may still be running: "+
			"make sure that each is destroyed or powered off. Two of them that reach each other and clients, but not %s, "+
			"would run a second primary (split-brain) until they reach %s and stop.", p.Node, p.Node, p.Node)
	}
	for _, w := range p.Warnings {
		out.Steps = append(out.Steps, "Note: "+w+".")
	}
	out.Steps = append(out.Steps, "The current etcd directory is kept next to the new one.")
	return out
}

// RecoverResult is the result of a [RecoverRequest].
type RecoverResult struct {
	Generation uint64   `json:"generation"`
	Lost       []string `json:"lost"`
	Snapshot   string   `json:"snapshot,omitempty"` // snapshot of the previous state
	OldEtcd    string   `json:"old_etcd"`           // new path of the old etcd directory
	Leader     string   `json:"leader,omitempty"`   // "" if the node has no usable data
}

// PlanRecovery previews a recovery.
func (l *Local) PlanRecovery(ctx context.Context, req RecoverRequest) (RecoverPlan, error) {
	return fetch[RecoverPlan](ctx, l, http.MethodPost, "/v1/recovery", req)
}

// SnapshotSuffix is the extension of snapshot files.
const SnapshotSuffix = ".snap"

// SnapshotInfo describes a snapshot of the cluster's state: of etcd, not of the
// database.
type SnapshotInfo struct {
	File       string    `json:"file,omitempty"` // path; not stored in the snapshot
	Bytes      int64     `json:"bytes,omitempty"`
	Damaged    string    `json:"damaged,omitempty"` // error from reading the file
	Cluster    string    `json:"cluster"`
	ClusterID  string    `json:"cluster_id"`
	Node       string    `json:"node"`
	At         time.Time `json:"at"`
	Revision   int64     `json:"revision"` // of etcd
	Generation uint64    `json:"generation"`
	Reason     string    `json:"reason"`
	Version    string    `json:"version"` // of pgha
}

// ListSnapshots returns this node's snapshots, newest first, including damaged files, which have Damaged set. It needs no daemon.
func ListSnapshots(p config.Paths) ([]SnapshotInfo, error) {
	files, err := filepath.Glob(filepath.Join(p.Snapshots(), "*"+SnapshotSuffix))
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	out := []SnapshotInfo{}
	for _, f := range files {
		var s SnapshotInfo
		st, err := os.Stat(f)
		if err == nil {
			err = snapfile.Read(f, &s)
		}
		s.File = f
		if err != nil {
			s.Damaged = err.Error()
		}
		if st != nil {
			s.Bytes = st.Size()
			if s.At.IsZero() {
				s.At = st.ModTime()
			}
		}
		out = append(out, s)
	}
	slices.SortStableFunc(out, func(a, b SnapshotInfo) int { return b.Compare(a) })
	return out, nil
}

// Compare orders the snapshots of a cluster, oldest first. The date decides last, because the clock may have been wrong.
func (s SnapshotInfo) Compare(other SnapshotInfo) int {
	return cmp.Or(cmp.Compare(s.Generation, other.Generation), cmp.Compare(s.Revision, other.Revision), s.At.Compare(other.At))
}

// SnapshotRequest asks the daemon to save the cluster's state.
type SnapshotRequest struct {
	// File is the absolute destination path; "" = the node's snapshot directory.
	File string `json:"file,omitempty"`
}

// SaveSnapshot saves the cluster's state to file, an absolute path that must not exist, or to the node's snapshot directory if
// file is empty.
func (l *Local) SaveSnapshot(ctx context.Context, file string) (SnapshotInfo, error) {
	return fetch[SnapshotInfo](ctx, l, http.MethodPost, "/v1/snapshots", SnapshotRequest{File: file})
}
