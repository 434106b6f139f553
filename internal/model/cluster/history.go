package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// HistoryKept is how many changes of the settings are remembered, the newest.
const HistoryKept = 100

const dirHistory = "config-history/"

// SettingsChange is a change of the settings that was made.
type SettingsChange struct {
	ID     int64     `json:"id"` // counts from 1
	At     time.Time `json:"at"`
	Actor  string    `json:"actor"`
	What   []string  `json:"what"` // a line a setting, for people
	Before Settings  `json:"before"`
}

func (s *Store) historyKey(id int64) string { return s.key(fmt.Sprintf("%s%012d", dirHistory, id)) }

// ChangeSettings replaces the settings that [Store.Settings] returned with rev,
// and keeps the change in the history, in one transaction. Of c it takes Actor and
// What; it returns the change as it is kept and the new revision. [ErrConflict]
// when the settings have changed since rev.
func (s *Store) ChangeSettings(ctx context.Context, before, set Settings, rev int64, c SettingsChange) (SettingsChange, int64, error) {
	c.ID, c.At, c.Before = before.Change+1, stamp(time.Now()), before
	set.Change = c.ID
	if err := set.Validate(); err != nil {
		return c, 0, fmt.Errorf("change settings: %w", err)
	}
	if rev == 0 {
		return c, 0, fmt.Errorf("change settings: %w", s.noCluster())
	}
	setJSON, err := json.Marshal(set)
	if err != nil {
		return c, 0, fmt.Errorf("encode settings: %w", err)
	}
	changeJSON, err := json.Marshal(c)
	if err != nil {
		return c, 0, fmt.Errorf("encode change of settings: %w", err)
	}
	key := s.key(keyConfig)
	ops := []clientv3.Op{clientv3.OpPut(key, string(setJSON)), clientv3.OpPut(s.historyKey(c.ID), string(changeJSON))}
	if oldest := c.ID - HistoryKept + 1; oldest > 1 {
		ops = append(ops, clientv3.OpDelete(s.key(dirHistory), clientv3.WithRange(s.historyKey(oldest))))
	}
	changed, err := s.swap(ctx, at(key, rev), ops...)
	if err != nil {
		return c, 0, fmt.Errorf("change settings: %w", err)
	}
	return c, changed, nil
}

// SettingsHistory returns the changes that are kept, the oldest first.
func (s *Store) SettingsHistory(ctx context.Context) ([]SettingsChange, error) {
	r, err := s.c.Get(ctx, s.key(dirHistory), clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read history of settings: %w", err)
	}
	out := make([]SettingsChange, 0, len(r.Kvs))
	for _, kv := range r.Kvs {
		var c SettingsChange
		if err := json.Unmarshal(kv.Value, &c); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
		out = append(out, c)
	}
	return out, nil
}

// amendSettings writes the settings with a change that is nobody's wish, and so not in the
// history, unless change returns false.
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

// KeepNames has names of the load balancer that were given on nodes outlive these: clients
// look for them in the certificates of the others.
func (s *Store) KeepNames(ctx context.Context, gone ...Member) error {
	err := s.amendSettings(ctx, func(set *Settings) bool {
		had := len(set.SANs)
		for _, m := range gone {
			for _, name := range m.SANs {
				if !slices.Contains(set.SANs, name) {
					set.SANs = append(set.SANs, name)
				}
			}
		}
		return len(set.SANs) > had
	})
	if err != nil {
		return fmt.Errorf("keep the load balancer's names: %w", err)
	}
	return nil
}

// ForgetNode takes what a single node had otherwise out of the settings, and out of the
// history, as nobody could go back to a change that has settings for a node that there is not. If
// another host has taken its place and name, that goes on with them; only the memory is its own.
func (s *Store) ForgetNode(ctx context.Context, name string, replaced bool) error {
	err := s.amendSettings(ctx, func(set *Settings) bool {
		own, has := set.Nodes[name]
		if own.Memory = ""; replaced && (len(own.Postgres) > 0 || !own.Firewall.IsZero()) {
			set.Nodes[name] = own
		} else {
			delete(set.Nodes, name)
		}
		return has
	})
	if err != nil {
		return fmt.Errorf("forget settings of %s: %w", name, err)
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
			return fmt.Errorf("forget settings of %s in change %d: %w", name, c.ID, err)
		}
		key := s.historyKey(c.ID) // the oldest may have gone meanwhile
		there := []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key), ">", 0)}
		puts = append(puts, clientv3.OpTxn(there, []clientv3.Op{clientv3.OpPut(key, string(data))}, nil))
	}
	if _, err := s.c.Txn(ctx).Then(puts...).Commit(); err != nil {
		return fmt.Errorf("forget settings of %s in their history: %w", name, err)
	}
	return nil
}
