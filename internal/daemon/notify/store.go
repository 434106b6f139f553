package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Key is the etcd key of the encrypted targets, relative to the cluster prefix. A staging copy starts with an empty etcd.
const Key = "notify"

// targetList is the plaintext of [Key].
type targetList struct {
	Targets []api.NotifyTarget `json:"targets"`
	Enabled time.Time          `json:"enabled"` // when the first target was added
}

func (l targetList) index(name string) int {
	return slices.IndexFunc(l.Targets, func(t api.NotifyTarget) bool { return t.Name == name })
}

// localState is the file that lets a restarted daemon continue without a quorum.
type localState struct {
	Sealed []byte            `json:"sealed"`
	Sent   history           `json:"sent"`
	Queues map[string]*queue `json:"queues"` // by target
}

// readFile restores the previous daemon's state. After damage, etcd has the targets and the other data nodes have the history.
func (m *Manager) readFile() {
	var saved localState
	err := fsx.ReadJSON(m.n.Paths.Notifications(), &saved)
	if err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.state.Queues = saved.Queues
		m.state.Sent.merge(saved.Sent)
		err = m.setTargets(saved.Sealed)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.n.Log.Warn("cannot read the state of notifications; queued messages are lost", "err", err)
	}
}

// setTargets must be called with m.mu held.
func (m *Manager) setTargets(sealed []byte) error {
	if bytes.Equal(sealed, m.state.Sealed) {
		return nil
	}
	list, err := m.stored.Open(sealed)
	if err != nil {
		return err
	}
	queues := map[string]*queue{}
	for _, t := range list.Targets {
		queues[t.Name] = m.state.Queues[t.Name]
		if queues[t.Name] == nil {
			queues[t.Name] = &queue{}
		}
		queues[t.Name].retryAt = time.Time{} // the target may have a new password
	}
	if len(m.config.Targets) > 0 && (len(list.Targets) == 0 || !list.Enabled.Equal(m.config.Enabled)) {
		clear(m.state.Sent)
	}
	m.config, m.state.Sealed, m.state.Queues = list, sealed, queues
	m.requestSave()
	return nil
}

// LoadTargets takes the targets from a reconcile pass. A damaged value keeps the previous targets and does not fail the pass.
func (m *Manager) LoadTargets(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if m.n.EncryptionKey == nil {
		return nil
	}
	m.loaded.Do(m.readFile)
	var sealed []byte
	m.mu.Lock()
	defer m.mu.Unlock()
	w.NotifyRev, _, m.readErr = store.Value(ctx, Key, &sealed)
	if m.readErr == nil {
		m.readErr = m.setTargets(sealed)
	}
	return nil
}

// save writes the state file. Messages are sent even if that fails: a full disk must be reported.
func (m *Manager) save() {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	m.mu.Lock()
	data, err := json.Marshal(m.state)
	m.mu.Unlock()
	if err == nil {
		err = fsx.WriteFile(m.n.Paths.Notifications(), data, 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.saveErr = err
}

func (m *Manager) targets() targetList {
	m.loaded.Do(m.readFile)
	m.mu.Lock()
	defer m.mu.Unlock()
	return targetList{Targets: slices.Clone(m.config.Targets), Enabled: m.config.Enabled}
}

// fetch reads the targets with a quorum. This node's copy replaces a value that cannot be decrypted.
func (m *Manager) fetch(ctx context.Context) (targetList, int64, error) {
	sealed, rev, err := m.stored.Fetch(ctx)
	if err != nil {
		return targetList{}, 0, fmt.Errorf("cannot read the notification targets (check the quorum with pgha status): %w", err)
	}
	list, err := m.stored.Open(sealed)
	if err != nil {
		list = m.targets()
	}
	return list, rev, nil
}

// put stores the targets if their revision is still rev, and waits briefly until this node uses them.
func (m *Manager) put(ctx context.Context, list targetList, rev int64) error {
	if err := m.stored.Put(ctx, list, rev); err != nil {
		return err
	}
	poll.Holds(ctx, 50*time.Millisecond, sendTimeout, func() bool { return m.n.World().NotifyRev > rev })
	return nil
}
