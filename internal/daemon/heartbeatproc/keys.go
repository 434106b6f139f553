package heartbeatproc

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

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

func (m *Manager) startupInterval() time.Duration {
	if time.Since(m.startedAt) < startupPeriod {
		return time.Second
	}
	return 0
}

func (m *Manager) lacksKeys() bool { return len(m.peersWithoutKey()) > 0 }

// peersWithoutKey returns the peers whose keys are missing or may be wrong.
func (m *Manager) peersWithoutKey() []cluster.Member {
	var targets []cluster.Member
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, member := range m.n.World().Members {
		if m.isPeer(member) && (m.keys[member.Name] == nil || slices.Contains(m.lastReport.StaleKeys, member.Name)) {
			targets = append(targets, member)
		}
	}
	return targets
}

func (m *Manager) fetchKeys(ctx context.Context) error {
	for name, a := range KeyTask.RunOnMembers(ctx, m.n, m.peersWithoutKey(), KeyRequest{Asker: m.n.Config.Name}) {
		if a.Err != nil { // the member is down, or its version has no heartbeats
			m.n.Log.Debug("no heartbeat key", "member", name, "err", a.Err)
			continue
		}
		m.mu.Lock()
		m.keys[name] = a.Value.Key
		m.mu.Unlock()
		m.triggerSync()
	}
	return nil
}
