package reindex

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/collation"
)

const (
	// keyMade is where the indexes of a database stand that are made anew, until all are.
	keyMade = "reindexed/"
	// madeFor is for how long they are remembered: whoever sorts otherwise may have been
	// the primary since.
	madeFor = 7 * 24 * time.Hour
	// saveEvery is the least time between two notes of them.
	saveEvery = 5 * time.Second
	etcdLimit = 5 * time.Second
)

// made remembers for an interrupted run what is done already.
type made struct {
	At time.Time `json:"at"`
	// Versions are those by which the indexes were made, by the orders' names.
	Versions map[string]string `json:"versions"`
	Indexes  []uint32          `json:"indexes"` // by OID: each REINDEX gives a new one

	key   string
	saved time.Time
}

func keyOf(n *node.Node, d collation.Database) string {
	return fmt.Sprintf("%s%s%d", cluster.NewStore(nil, n.State.ClusterID).Prefix(), keyMade, d.OID)
}

// recall reads what earlier runs have made in a database.
func recall(ctx context.Context, n *node.Node, d collation.Database) (*made, error) {
	fresh := &made{At: time.Now().UTC(), Versions: map[string]string{}, key: keyOf(n, d), saved: time.Now()}
	for _, o := range d.Orders {
		fresh.Versions[o.Name] = o.Version
	}
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, etcdLimit)
	defer cancel()
	resp, err := c.Get(ctx, fresh.key)
	if err != nil {
		return nil, fmt.Errorf("read which indexes are rebuilt already: %w", err)
	}
	var old made
	if len(resp.Kvs) == 0 || json.Unmarshal(resp.Kvs[0].Value, &old) != nil || time.Since(old.At) > madeFor {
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

// has says whether an index was made by these versions.
func (m *made) has(i collation.Index) bool { return slices.Contains(m.Indexes, i.OID) }

// add notes an index, and says whether it is time to store that.
func (m *made) add(i collation.Index) bool {
	if !m.has(i) && !i.Locks { // such a one keeps its OID
		m.Indexes = append(m.Indexes, i.OID)
	}
	return time.Since(m.saved) > saveEvery
}

// save stores it. Without it the next run does more than it must.
func (m *made) save(ctx context.Context, n *node.Node) {
	m.saved = time.Now()
	value, err := json.Marshal(m)
	if err != nil || len(m.Indexes) == 0 {
		return
	}
	c, err := n.Etcd()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, etcdLimit)
		defer cancel()
		_, err = c.Put(ctx, m.key, string(value))
	}
	if err != nil {
		n.Log.Warn("cannot note which indexes are made again", "err", err)
	}
}

// forget ends the memory of a database that is done.
func forget(ctx context.Context, n *node.Node, d collation.Database) {
	c, err := n.Etcd()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, etcdLimit)
		defer cancel()
		_, err = c.Delete(ctx, keyOf(n, d))
	}
	if err != nil {
		n.Log.Warn("cannot forget which indexes are made again", "err", err)
	}
}
