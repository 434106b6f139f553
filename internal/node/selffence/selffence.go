package selffence

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
)

// Host is what only the daemon of this node can say or do.
type Host struct {
	Holds *programs.Holds
	// Programs are nil on a witness.
	Programs *programs.Manager
	// Ban shuts the gate for good, and StopEtcd ends this node's member.
	Ban      func(why string)
	StopEtcd func()
	// Position is how much WAL this node has; 0 while that is not known.
	Position func() uint64
}

// Standing is this node's in its cluster.
type Standing struct {
	*node.Node
	host Host

	removal atomic.Pointer[config.Removal] // this node is no member any more
	doubt   atomic.Int64                   // until when, by Unix nanoseconds, it is in doubt whether it is one

	mu     sync.Mutex
	own    Generation
	barred *Barred
	marks  marks
	begun  bool              // the mark of this start is made
	acks   map[string]string // by name: the run of this node that it has spoken of, and that is known here
	bar    chan struct{}     // closed when barred
}

// New makes the part of a node that knows whether it may serve. It knows nothing before Load.
func New(n *node.Node, host Host) *Standing {
	return &Standing{Node: n, host: host, acks: map[string]string{}, bar: make(chan struct{})}
}

// Load reads what this node knows from before.
func (n *Standing) Load() error {
	n.removal.Store(n.State.Removed)
	var f generationFile
	if err := fsx.ReadJSON(n.Paths.Generation(), &f); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read generation: %w", err)
	}
	n.own, n.barred = f.Own, f.Barred
	if n.barred != nil {
		close(n.bar)
	}
	return n.marks.load(n.Paths.Marks(), n.State.TokenID)
}

// Endpoints are what nodes ask of each other, former members too.
func (n *Standing) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Nodes.Allow("POST "+pathStanding, n.standingHandler),
		node.Nodes.Allow("POST "+pathMeet, n.meetHandler),
	}
}

// MayServe says whether this node is a member in service.
func (n *Standing) MayServe() bool { return n.Barred() == nil && n.Removal() == nil }

// Removal is why this node is no member any more; nil: it is one.
func (n *Standing) Removal() *config.Removal { return n.removal.Load() }

// Barred is why this node must do nothing any more, or nil.
func (n *Standing) Barred() *Barred {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.barred
}

// Bar is closed once this node is barred.
func (n *Standing) Bar() <-chan struct{} { return n.bar }

// OutOfService is the status of a node that must not serve any more, or nil.
func (n *Standing) OutOfService() *api.Status {
	if b := n.Barred(); b != nil {
		s := n.barredStatus(*b)
		return &s
	}
	if r := n.Removal(); r != nil {
		s := n.removedStatus(*r)
		return &s
	}
	return nil
}
