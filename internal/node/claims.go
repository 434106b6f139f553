package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
)

// giveUpTimeout is how long a claim still counts after it was given up. A cleanup that hangs must not let the disk fill.
const giveUpTimeout = time.Minute

// Claim is the handle of an [api.Claim]. Claims are kept in memory, because their work ends with the daemon, and because a full disk
// needs a response without a quorum.
type Claim struct {
	n      *Node
	ended  context.Context
	cancel context.CancelCauseFunc

	// The mutex of the node's claimList guards the rest.
	needs     api.Claim
	givenUpAt time.Time
	cause     error
}

type claimList struct {
	mu     sync.Mutex
	lastID uint64
	all    []*Claim // the oldest first
}

// Claim declares needs until [Claim.Release]. A reader of backups must then call [Node.AwaitDeletions].
func (n *Node) Claim(needs api.Claim) *Claim {
	n.claims.mu.Lock()
	defer n.claims.mu.Unlock()
	n.claims.lastID++
	needs.ID, needs.Node = n.claims.lastID, n.Config.Name
	c := &Claim{n: n, needs: needs}
	c.ended, c.cancel = context.WithCancelCause(context.Background())
	n.claims.all = append(n.claims.all, c)
	return c
}

// Claims returns this node's claims, the oldest first.
func (n *Node) Claims() (out []api.Claim) {
	n.claims.mu.Lock()
	defer n.claims.mu.Unlock()
	for _, c := range n.claims.all {
		if c.cause == nil || time.Since(c.givenUpAt) < giveUpTimeout {
			out = append(out, c.needs)
		}
	}
	return out
}

// ScratchOn returns the scratch claims on the disk that holds dir, in the order in which they are given up. A backup comes first,
// because the scheduler repeats it.
func (n *Node) ScratchOn(dir string) []api.Claim {
	var backups, copies []api.Claim
	for _, c := range n.Claims() {
		switch onDisk := slices.ContainsFunc(c.Dirs, func(used string) bool { return diskuse.SameDisk(used, dir) }); {
		case !c.Scratch || !onDisk:
		case c.Reads:
			copies = append(copies, c)
		default:
			backups = append(backups, c)
		}
	}
	return append(backups, copies...)
}

// Update changes the declared needs.
func (c *Claim) Update(change func(*api.Claim)) {
	c.n.claims.mu.Lock()
	defer c.n.claims.mu.Unlock()
	change(&c.needs)
}

// Release ends the claim. Scratch files must be deleted first, so that the disk guard never sees them without their claim.
func (c *Claim) Release() {
	c.n.claims.mu.Lock()
	defer c.n.claims.mu.Unlock()
	c.n.claims.all = slices.DeleteFunc(c.n.claims.all, func(other *Claim) bool { return other == c })
	c.cancel(nil)
}

// Bind returns a context that is canceled when the claim is given up or released.
func (c *Claim) Bind(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.ended, func() { cancel(context.Cause(c.ended)) })
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// Err returns why the claim was given up, or nil.
func (c *Claim) Err() error {
	c.n.claims.mu.Lock()
	defer c.n.claims.mu.Unlock()
	return c.cause
}

// Explain replaces the error of work that was given up by the cause.
func (c *Claim) Explain(err error) error {
	if cause := c.Err(); err != nil && cause != nil {
		return cause
	}
	return err
}

// giveUp cancels the work of a scratch claim, once. The work then deletes its files and releases the claim.
func (n *Node) giveUp(id uint64, fullNode string) {
	n.claims.mu.Lock()
	defer n.claims.mu.Unlock()
	for _, c := range n.claims.all {
		if c.needs.ID != id || !c.needs.Scratch || c.cause != nil {
			continue
		}
		c.givenUpAt = time.Now()
		c.cause = cluster.Errorf(cluster.CodeUnavailable,
			"%s was given up, because the disk of %s is nearly full: free up space before you repeat it; see pgha help full-disk",
			c.needs, fullNode)
		n.DiskEmergency(api.EventFault, "%s", c.cause)
		c.cancel(c.cause)
	}
}
