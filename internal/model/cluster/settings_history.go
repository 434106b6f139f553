package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// MaxHistoryEntries is the number of most recent settings changes that are retained.
const MaxHistoryEntries = 100

const dirHistory = "config-history/"

// SettingsChange is an entry in the settings history.
type SettingsChange struct {
	ID     int64     `json:"id"` // counts from 1
	At     time.Time `json:"at"`
	Actor  string    `json:"actor"`
	What   []string  `json:"what"` // one human-readable line per setting
	Before Settings  `json:"before"`
}

func (s *Store) historyKey(id int64) string { return s.key(fmt.Sprintf("%s%012d", dirHistory, id)) }

// ChangeSettings replaces the settings that [Store.Settings] returned with rev and records the change, in one transaction. The
// caller supplies only the actor and description in c. It returns the stored change and the new revision, or [ErrConflict] if the
// settings have changed since rev.
func (s *Store) ChangeSettings(ctx context.Context, before, set Settings, rev int64, c SettingsChange) (SettingsChange, int64, error) {
	c.ID, c.At, c.Before = before.Change+1, normalizeTime(time.Now()), before
	set.Change, set.Site = c.ID, before.Site // a rollback of settings must not change the active site
	if err := set.Validate(); err != nil {
		return c, 0, fmt.Errorf("change settings: %w", err)
	}
	if rev == 0 {
		return c, 0, fmt.Errorf("change settings: %w", s.noClusterError())
	}
	ops, err := s.settingsWrites(set)
	if err != nil {
		return c, 0, err
	}
	changeJSON, err := json.Marshal(c)
	if err != nil {
		return c, 0, fmt.Errorf("encode settings change: %w", err)
	}
	key := s.key(keyConfig)
	ops = append(ops, clientv3.OpPut(s.historyKey(c.ID), string(changeJSON)))
	if oldest := c.ID - MaxHistoryEntries + 1; oldest > 1 {
		ops = append(ops, clientv3.OpDelete(s.key(dirHistory), clientv3.WithRange(s.historyKey(oldest))))
	}
	newRev, err := s.compareAndSwap(ctx, atRevision(key, rev), ops...)
	if err != nil {
		return c, 0, fmt.Errorf("change settings: %w", err)
	}
	return c, newRev, nil
}

// SettingsHistory returns the retained changes, oldest first.
func (s *Store) SettingsHistory(ctx context.Context) ([]SettingsChange, error) {
	r, err := s.c.Get(ctx, s.key(dirHistory), clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read settings history: %w", err)
	}
	return decodeValues[SettingsChange](r.Kvs)
}

// amendSettings makes an automatic change, which is not recorded in the history. Nothing is written if change returns false.
func (s *Store) amendSettings(ctx context.Context, change func(*Settings) bool) error {
	for {
		set, rev, err := s.Settings(ctx)
		if err != nil || !change(&set) {
			return err
		}
		if err = s.PutSettings(ctx, set, rev); !isCode(err, CodeConflict) {
			return err
		}
	}
}

// SetActiveSite records the site of a new generation.
func (s *Store) SetActiveSite(ctx context.Context, site string) error {
	return s.amendSettings(ctx, func(set *Settings) bool {
		changed := set.Site != site
		set.Site = site
		return changed
	})
}

// RetainSANs copies the load balancer names of removed members into the settings, because clients still expect these names in the
// other nodes' certificates.
func (s *Store) RetainSANs(ctx context.Context, removed ...Member) error {
	err := s.amendSettings(ctx, func(set *Settings) bool {
		oldLen := len(set.SANs)
		for _, m := range removed {
			for _, name := range m.SANs {
				if !slices.Contains(set.SANs, name) {
					set.SANs = append(set.SANs, name)
				}
			}
		}
		return len(set.SANs) > oldLen
	})
	if err != nil {
		return fmt.Errorf("keep the load balancer's names: %w", err)
	}
	return nil
}

// DeleteNodeSettings deletes a node's overrides from the settings and from the history, because a history entry that names an
// unknown node could not be restored. If a host with the same name has replaced the node, it inherits all overrides except the
// memory size.
func (s *Store) DeleteNodeSettings(ctx context.Context, name string, replaced bool) error {
	err := s.amendSettings(ctx, func(set *Settings) bool {
		overrides, has := set.Nodes[name]
		overrides.Memory = ""
		if replaced && (len(overrides.Postgres) > 0 || !overrides.Firewall.IsZero()) {
			set.Nodes[name] = overrides
		} else {
			delete(set.Nodes, name)
		}
		return has
	})
	if err != nil {
		return fmt.Errorf("delete settings of %s: %w", name, err)
	}
	if replaced {
		return nil
	}
	changes, err := s.SettingsHistory(ctx)
	if err != nil {
		return err
	}
	var puts []clientv3.Op
	for _, c := range changes {
		if _, has := c.Before.Nodes[name]; !has {
			continue
		}
		delete(c.Before.Nodes, name)
		data, err := json.Marshal(c)
		if err != nil {
			return fmt.Errorf("delete settings of %s from change %d: %w", name, c.ID, err)
		}
		key := s.historyKey(c.ID) // may have been pruned meanwhile
		exists := []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key), ">", 0)}
		puts = append(puts, clientv3.OpTxn(exists, []clientv3.Op{clientv3.OpPut(key, string(data))}, nil))
	}
	if _, err := s.c.Txn(ctx).Then(puts...).Commit(); err != nil {
		return fmt.Errorf("delete settings of %s from the history: %w", name, err)
	}
	return nil
}
