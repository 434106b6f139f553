package selffence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"sync"
	"sync/atomic"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Holds *programs.Holds
	// Programs returns nil on a witness.
	Programs *programs.Manager
	// FenceGate closes the gate until it is called without a reason. StopEtcd stops the local etcd member.
	FenceGate func(reason string)
	StopEtcd  func()
	// SupersedeGate closes the gate to writers while this node follows a new generation.
	SupersedeGate func(superseded bool)
	// Position returns the local WAL position, or 0 if unknown.
	Position func() uint64
}

// Monitor tracks whether this node may serve, and takes it out of service otherwise.
type Monitor struct {
	n    *node.Node
	deps Deps
	// call sends a request to a peer. The simulation replaces it.
	call func(ctx context.Context, peer cluster.Member, path string, in, out any) error

	removal      atomic.Pointer[config.Removal] // set once this node is removed
	recheckUntil atomic.Int64                   // end of membership checks, in Unix nanoseconds

	stopMu      sync.Mutex // held while a fence stops the managed processes
	startBlocks atomic.Int32

	mu         sync.Mutex
	generation Generation
	fence      *Fence
	marks      markLog
	runStarted bool              // this run's first mark is written
	acks       map[string]string // by peer: the local run that it reported and this disk has
	fencedCh   chan struct{}     // closed when fenced

	roster atomic.Pointer[roster]

	following   *Generation
	successor   *Generation
	leftBehind  []cluster.Member
	joinPeer    string
	informed    map[string]string // by peer: the ID of the newest generation that it knows
	followingCh chan struct{}
	announceCh  chan struct{} // signals a generation that peers should learn of at once
}

// New returns a Monitor for n. Call Load before using it.
func New(n *node.Node, deps Deps) *Monitor {
	call := func(ctx context.Context, peer cluster.Member, path string, in, out any) error {
		return n.Peers.Call(ctx, http.MethodPost, peer.APIAddr(), path, in, out)
	}
	return &Monitor{n: n, deps: deps, call: call, acks: map[string]string{}, fencedCh: make(chan struct{}),
		informed: map[string]string{}, followingCh: make(chan struct{}, 1), announceCh: make(chan struct{}, 1)}
}

// Load reads the persisted removal, generation, fence and marks.
func (m *Monitor) Load() error {
	m.removal.Store(m.n.State.Removed)
	var f generationFile
	if err := fsx.ReadJSON(m.n.Paths.Generation(), &f); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read generation: %w", err)
	}
	m.generation, m.fence = f.Own, f.Fence
	m.following, m.joinPeer = f.Following, f.JoinPeer
	m.successor, m.leftBehind = f.Successor, f.LeftBehind
	m.publish()
	if m.fence != nil {
		close(m.fencedCh)
	}
	return m.marks.load(m.n.Paths.Marks(), m.n.State.TokenID)
}

// Endpoints returns the API endpoints for peers, including former members.
func (m *Monitor) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Nodes.Allow("POST "+pathMembership, m.handleMembership),
		node.Nodes.Allow("POST "+pathExchange, m.handleExchange),
	}
}

// CanServe reports whether this node is neither fenced nor removed.
func (m *Monitor) CanServe() bool { return m.Fenced() == nil && m.Removal() == nil }

// Removal returns this node's removal record, or nil for a member.
func (m *Monitor) Removal() *config.Removal { return m.removal.Load() }

// Fenced returns the reason this node is fenced, or nil.
func (m *Monitor) Fenced() *Fence {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fence
}

// FencedNotify returns a channel that is closed when this node is fenced.
func (m *Monitor) FencedNotify() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fencedCh
}

// OutOfService returns the status of a fenced or removed node, or nil.
func (m *Monitor) OutOfService() *api.Status {
	if f := m.Fenced(); f != nil && (f.Kind == KindReplaced || m.Removal() == nil) {
		s := m.fencedStatus(*f)
		return &s
	}
	if r := m.Removal(); r != nil {
		s := m.removedStatus(*r)
		return &s
	}
	return nil
}
