package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const pathKeepOff = "/v1/gate/keep-off"

// KeepOffRequest asks a member not to become the gate's owner for a while. The
// owner asks all others when it has lost its quorum
// (docs/gate.md).
type KeepOffRequest struct {
	Epoch uint64        `json:"epoch"`
	For   time.Duration `json:"for"` // nanoseconds
	// Roster is what the owner takes the cluster to be: a member that knows of
	// others refuses, for one of those might take over.
	Roster []string `json:"roster"`
}

// gatePeers implements gate.Peers over the members' API.
type gatePeers struct{ n *node.Node }

// KeepOff implements gate.Peers.
func (p gatePeers) KeepOff(ctx context.Context, epoch uint64, d time.Duration) error {
	members := p.n.World().Members
	req := KeepOffRequest{Epoch: epoch, For: d, Roster: slices.Sorted(slices.Values(node.MemberNames(members)))}
	all, ctx := errgroup.WithContext(ctx)
	others := 0
	for _, m := range members {
		if m.Name == p.n.Config.Name {
			continue
		}
		others++
		all.Go(func() error {
			if err := p.n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathKeepOff, req, nil); err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			return nil
		})
	}
	if others == 0 {
		return errors.New("there is nobody to ask")
	}
	return all.Wait()
}

// Endpoint is where a member asks another one to keep off. g is that of the node asked;
// a witness has none, and owns nothing. The certificate says who asks.
func (g *Keeper) Endpoint(n *node.Node) node.Endpoint {
	return node.Members.Allow("POST "+pathKeepOff, func(w http.ResponseWriter, r *http.Request) {
		var req KeepOffRequest
		if err := api.Read(w, r, &req); err != nil {
			api.Reply(w, nil, err)
			return
		}
		err := func() error {
			owner, err := n.Caller(r)
			if err != nil {
				return err
			}
			if own := slices.Sorted(slices.Values(node.MemberNames(n.World().Members))); !slices.Equal(own, req.Roster) {
				return fmt.Errorf("this node knows the members %s", strings.Join(own, ", "))
			}
			if g == nil {
				return nil
			}
			return g.Gate.Swear(owner.Node, req.Epoch, req.For)
		}()
		if err != nil {
			err = &cluster.Error{Code: cluster.CodeConflict, Message: err.Error()}
		}
		api.Reply(w, struct{}{}, err)
	})
}
