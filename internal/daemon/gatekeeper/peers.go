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

const pathNoTakeover = "/v1/gate/keep-off"

// NoTakeoverRequest asks a member not to become the gate owner for a while. An owner without a quorum sends it to all other
// members (docs/design/fencing.md).
type NoTakeoverRequest struct {
	Epoch uint64        `json:"epoch"`
	For   time.Duration `json:"for"` // nanoseconds
	// Members is the owner's member list. A member with a different list refuses, because a node unknown to the owner might take over.
	Members []string `json:"roster"`
}

// gatePeers implements gate.Peers over the members' API.
type gatePeers struct{ n *node.Node }

// RequestNoTakeover implements gate.Peers.
func (p gatePeers) RequestNoTakeover(ctx context.Context, epoch uint64, d time.Duration) error {
	members := p.n.World().Members
	req := NoTakeoverRequest{Epoch: epoch, For: d, Members: slices.Sorted(slices.Values(node.MemberNames(members)))}
	group, ctx := errgroup.WithContext(ctx)
	others := 0
	for _, m := range members {
		if m.Name == p.n.Config.Name {
			continue
		}
		others++
		group.Go(func() error {
			if err := p.n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathNoTakeover, req, nil); err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			return nil
		})
	}
	if others == 0 {
		return errors.New("the cluster has no other member")
	}
	return group.Wait()
}

// endpoint returns the handler for NoTakeoverRequest. k is nil on a witness, which never owns the gate. The client certificate
// identifies the caller.
func (k *Keeper) endpoint(n *node.Node) node.Endpoint {
	return node.Members.Allow("POST "+pathNoTakeover, func(w http.ResponseWriter, r *http.Request) {
		var req NoTakeoverRequest
		if err := api.Read(w, r, &req); err != nil {
			api.Reply(w, nil, err)
			return
		}
		err := func() error {
			owner, err := n.Caller(r)
			if err != nil {
				return err
			}
			if members := slices.Sorted(slices.Values(node.MemberNames(n.World().Members))); !slices.Equal(members, req.Members) {
				return fmt.Errorf("this node has a different member list: %s", strings.Join(members, ", "))
			}
			if !k.IsInstalled() {
				return nil
			}
			return k.Gate.GrantNoTakeover(owner.Node, req.Epoch, req.For)
		}()
		if err != nil {
			err = &cluster.Error{Code: cluster.CodeConflict, Message: err.Error()}
		}
		api.Reply(w, struct{}{}, err)
	})
}
