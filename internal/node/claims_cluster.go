package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
)

// Readers and deleters of backups both declare their own claim first, and then list those of all data nodes. If they start at the same
// time, at least one therefore sees the other: the deleter keeps the backup, or the reader waits before it chooses one.

const claimsTimeout = 5 * time.Second

var (
	claimsTask = Task[None, []api.Claim]{Name: "list-claims", Timeout: claimsTimeout}
	giveUpTask = Task[giveUpRequest, None]{Name: "give-up-claim", Timeout: claimsTimeout}
)

type giveUpRequest struct {
	ID       uint64 `json:"id"`
	FullNode string `json:"full_node"`
}

// RegisterClaimTasks lets the other data nodes list this node's claims and give them up.
func (n *Node) RegisterClaimTasks() {
	claimsTask.Register(n, func(context.Context, None) ([]api.Claim, error) { return n.Claims(), nil })
	giveUpTask.Register(n, func(_ context.Context, req giveUpRequest) (None, error) {
		n.giveUp(req.ID, req.FullNode)
		return None{}, nil
	})
}

// PeerClaims asks the other data nodes for their claims. Version 0.5.0 refuses the request.
func (n *Node) PeerClaims(ctx context.Context) map[string]Result[[]api.Claim] {
	answers := claimsTask.RunOnAll(ctx, n, None{})
	delete(answers, n.Config.Name)
	return answers
}

// AwaitDeletions waits until no data node deletes backups. A node that does not answer must not prevent a restore.
func (n *Node) AwaitDeletions(ctx context.Context) error {
	for {
		claims := n.Claims()
		for _, answer := range n.PeerClaims(ctx) {
			claims = append(claims, answer.Value...)
		}
		i := slices.IndexFunc(claims, func(c api.Claim) bool { return c.Deletes })
		if i < 0 {
			return nil
		}
		if !poll.Sleep(ctx, time.Second) {
			return fmt.Errorf("wait for %s: %w", claims[i], context.Cause(ctx))
		}
	}
}

// GiveUp cancels scratch work on any data node, because this node's disk is nearly full. The claim stays listed until the work has ended,
// so the caller repeats a request that failed.
func (n *Node) GiveUp(ctx context.Context, c api.Claim) {
	if c.Node == n.Config.Name {
		n.giveUp(c.ID, c.Node)
		return
	}
	member, err := n.Member(c.Node)
	if err == nil {
		_, err = giveUpTask.RunOn(ctx, n, member, giveUpRequest{ID: c.ID, FullNode: n.Config.Name})
	}
	if err != nil {
		n.Log.Warn("the disk is nearly full, and a reader of its backups cannot be stopped", "reader", c.String(), "err", err)
	}
}
