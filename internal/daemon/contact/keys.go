package contact

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/gate/heartbeat"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// registerTasks registers the handler of KeyTask.
func registerTasks(n *node.Node) {
	KeyTask.Register(n, func(_ context.Context, req KeyRequest) (KeyResponse, error) {
		secret, err := deriveSecret(n)
		if err != nil || req.Asker == "" {
			return KeyResponse{}, errors.Join(err, cluster.ValidateNodeName(req.Asker))
		}
		return KeyResponse{Key: heartbeat.DeriveKey(secret, req.Asker)}, nil
	})
}

// deriveSecret derives a secret from the private key of this node's certificate, so it changes with that key.
func deriveSecret(n *node.Node) ([]byte, error) {
	b, err := n.PKI.Bundle(n.Config.Role.Own())
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, b.KeyPEM, nil, "pgha contact", sha256.Size)
}

// fetchKeysLoop keeps the peers' keys current until ctx ends. A witness needs none.
func (m *Manager) fetchKeysLoop(ctx context.Context) {
	for m.n.Config.Role == cluster.RoleData {
		m.fetchKeys(ctx)
		delay := keyFetchInterval
		if time.Since(m.startedAt) < startupPeriod {
			delay = time.Second
		}
		if !poll.Sleep(ctx, delay) {
			return
		}
	}
}

// fetchKeys requests the keys that are missing or may be wrong.
func (m *Manager) fetchKeys(ctx context.Context) {
	var targets []cluster.Member
	m.mu.Lock()
	for _, member := range m.n.World().Members {
		if m.isPeer(member) && (m.keys[member.Name] == nil || slices.Contains(m.lastReport.StaleKeys, member.Name)) {
			targets = append(targets, member)
		}
	}
	m.mu.Unlock()
	for name, a := range KeyTask.RunOnMembers(ctx, m.n, targets, KeyRequest{Asker: m.n.Config.Name}) {
		if a.Err != nil { // the member is down, or its version has no heartbeats
			m.n.Log.Debug("no heartbeat key", "member", name, "err", a.Err)
			continue
		}
		m.mu.Lock()
		m.keys[name] = a.Value.Key
		m.mu.Unlock()
		m.triggerSync()
	}
}
