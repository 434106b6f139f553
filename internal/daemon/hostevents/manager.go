// Package hostevents moves clients, the primary and the etcd leader off a host before the cloud interrupts it.
//
// A notice is only advice: it leads to an ordinary switchover, and the gate never depends on it. No request is sent unless the
// setting host_events is on.
package hostevents

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/azure"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	interval       = time.Second
	requestTimeout = 5 * time.Second
	// activationTimeout covers the first request, which Azure may take two minutes to answer.
	activationTimeout = 150 * time.Second
	warnAfter         = 5 * time.Minute
)

// state survives a restart of the daemon, but not a reboot.
type state struct {
	Notices        []notice  `json:"notices"` // replaced, never changed in place
	LeftAt         time.Time `json:"left_at"`
	SessionsClosed bool      `json:"sessions_closed"`
}

// Manager holds one node's notices.
type Manager struct {
	n *node.Node

	mu       sync.Mutex
	state    state
	decision decision
	healthy  bool
	failure  string
}

// New returns a Manager with the state that the previous daemon left.
func New(n *node.Node) *Manager {
	m := &Manager{n: n}
	if err := fsx.ReadJSON(m.stateFile(), &m.state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("cannot read the saved host events", "err", err)
	}
	return m
}

func (m *Manager) isEnabled() bool { return m.n.World().Settings.HostEvents != "" }

func (m *Manager) stateFile() string { return filepath.Join(m.n.Paths.Run, "host-events.json") }

// update runs change under the lock, and saves the state if it has changed.
func (m *Manager) update(change func(*state)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.state
	change(&m.state)
	if slices.Equal(old.Notices, m.state.Notices) && old.LeftAt.Equal(m.state.LeftAt) && old.SessionsClosed == m.state.SessionsClosed {
		return
	}
	if err := fsx.WriteJSON(m.stateFile(), m.state, 0o600); err != nil {
		m.n.Log.Warn("cannot save the host events", "err", err)
	}
}

// Current returns this node's most urgent event, or nil.
func (m *Manager) Current() *api.HostEvent {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.state.Notices) == 0 {
		return nil
	}
	e := m.state.Notices[0].Event
	e.OutOfPool, e.Prepared, e.Response = !m.state.LeftAt.IsZero(), m.decision.prepared, m.decision.text
	return &e
}

// Source describes the access to the metadata service without sending a request.
func (m *Manager) Source() api.HostEventSource {
	m.mu.Lock()
	defer m.mu.Unlock()
	return api.HostEventSource{OnAzure: azure.OnAzure(), Error: m.failure}
}

// NextInterrupted returns the member whose host is interrupted next, or "".
func (m *Manager) NextInterrupted() string { return firstDue(append(m.peers(), m.self()), time.Now()) }

func (m *Manager) self() member {
	return member{name: m.n.Config.Name, witness: m.n.Config.Role == cluster.RoleWitness, event: m.Current()}
}

// peers also uses old reports, because a paused or rebooting host sends none.
func (m *Manager) peers() (peers []member) {
	if !m.isEnabled() {
		return nil
	}
	for _, other := range m.n.OtherMembers() {
		if m.n.InOtherSite(other.Name) { // shares neither the load balancer nor the quorum
			continue
		}
		p := member{name: other.Name, witness: other.Role == cluster.RoleWitness}
		if r := m.n.Peers.LastReport(other.Name); time.Since(r.At) < staleAfter {
			p.event = r.HostEvent
		}
		peers = append(peers, p)
	}
	return peers
}

func (m *Manager) record(text string) {
	m.n.Event(api.EventOperation, m.n.Config.Name, api.ActorPgha, "%s", text)
}
