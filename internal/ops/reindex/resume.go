package reindex

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/collation"
)

const (
	// resumeKeyPrefix holds each database's rebuilt indexes until the database is complete.
	resumeKeyPrefix = "reindexed/"
	// resumeTTL limits the age of that state: a node with other collations may have been the primary since.
	resumeTTL       = 7 * 24 * time.Hour
	minSaveInterval = 5 * time.Second
	etcdTimeout     = 5 * time.Second
)

// resumeState lets an interrupted run skip the indexes that it has rebuilt.
type resumeState struct {
	At time.Time `json:"at"`
	// Versions maps each collation to the version that the indexes were built with.
	Versions map[string]string `json:"versions"`
	Indexes  []uint32          `json:"indexes"` // OIDs, which change with each REINDEX

	key     string
	savedAt time.Time
}

func resumeKey(n *node.Node, d collation.Database) string {
	return fmt.Sprintf("%s%s%d", cluster.NewStore(nil, n.State.ClusterID).Prefix(), resumeKeyPrefix, d.OID)
}

// loadResumeState returns the progress of earlier runs, unless it has expired or the versions have changed.
func loadResumeState(ctx context.Context, n *node.Node, d collation.Database) (*resumeState, error) {
	fresh := &resumeState{At: time.Now().UTC(), Versions: map[string]string{}, key: resumeKey(n, d), savedAt: time.Now()}
	for _, o := range d.Mismatches {
		fresh.Versions[o.Name] = o.Version
	}
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	resp, err := c.Get(ctx, fresh.key)
	if err != nil {
		return nil, fmt.Errorf("read which indexes are rebuilt already: %w", err)
	}
	var old resumeState
	if len(resp.Kvs) == 0 || json.Unmarshal(resp.Kvs[0].Value, &old) != nil || !age.Within(old.At, time.Now(), resumeTTL) {
		return fresh, nil
	}
	for name, version := range fresh.Versions {
		if old.Versions[name] != version {
			return fresh, nil
		}
	}
	fresh.At, fresh.Indexes = old.At, old.Indexes
	return fresh, nil
}

// has reports whether an index is already rebuilt.
func (s *resumeState) has(i collation.Index) bool { return slices.Contains(s.Indexes, i.OID) }

// add records an index and reports whether a save is due.
func (s *resumeState) add(i collation.Index) bool {
	if !s.has(i) && !i.BlocksWrites { // a locking rebuild keeps the OID
		s.Indexes = append(s.Indexes, i.OID)
	}
	return time.Since(s.savedAt) > minSaveInterval
}

// save is best effort: after a failure the next run only repeats work.
func (s *resumeState) save(ctx context.Context, n *node.Node) {
	s.savedAt = time.Now()
	value, err := json.Marshal(s)
	if err != nil || len(s.Indexes) == 0 {
		return
	}
	c, err := n.Etcd()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
		defer cancel()
		_, err = c.Put(ctx, s.key, string(value))
	}
	if err != nil {
		n.Log.Warn("cannot save the reindex progress", "err", err)
	}
}

func deleteResumeState(ctx context.Context, n *node.Node, d collation.Database) {
	c, err := n.Etcd()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
		defer cancel()
		_, err = c.Delete(ctx, resumeKey(n, d))
	}
	if err != nil {
		n.Log.Warn("cannot delete the reindex progress", "err", err)
	}
}
