package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/member"
	"pgha/internal/pg/haproxy"
)

// memberHost returns the dependencies of joins and removals.
func (n *Daemon) memberHost() member.Host {
	return member.Host{
		Log: n.opts.Log, CA: n.secrets.CA, References: n.collectMemberTraces,
		Etcd: func() member.Etcd {
			if srv := n.etcd.Load(); srv != nil {
				return etcdMember{srv}
			}
			return nil
		},
		Admit:      func() { n.firewall.Reconcile(context.Background()) },
		BeginLeave: n.holds.BlockStarts, AbortLeave: n.holds.UnblockStarts, IsLeaving: n.holds.StartsBlocked,
		StopPostgres: func(ctx context.Context) error {
			if err := n.programs.Patroni.Stop(ctx); err != nil {
				return fmt.Errorf("stop PostgreSQL: %w", err)
			}
			if err := n.programs.StopPostgres(ctx); err != nil {
				return err
			}
			n.programs.WaitGateClosed(ctx)
			return nil
		},
		Removal: n.selfFence.Removal, MarkRemoved: n.selfFence.MarkRemoved,
	}
}

// etcdMember adapts the local etcd member for package member.
type etcdMember struct{ *embedded.Server }

// Status returns the member's view of its cluster.
func (e etcdMember) Status(ctx context.Context) (api.EtcdStatus, error) {
	st, err := e.Server.Status(ctx)
	return toAPIEtcdStatus(st), err
}

// AddLearner adds a non-voting member and returns all members.
func (e etcdMember) AddLearner(ctx context.Context, peerURL string) (all []api.EtcdMember, err error) {
	_, members, err := e.Server.AddLearner(ctx, peerURL)
	for _, m := range members {
		all = append(all, api.EtcdMember(m))
	}
	return all, err
}

// Removed reports whether the member stopped because it was removed.
func (e etcdMember) Removed() bool { return errors.Is(e.Err(), embedded.ErrRemoved) }

// collectMemberTraces lists this node's physical replication slots and HAProxy servers. Unreadable sources are skipped.
func (n *Daemon) collectMemberTraces(ctx context.Context) member.References {
	t := member.References{Slots: []string{}, Servers: []string{}}
	if n.Config.Role != cluster.RoleData {
		return t
	}
	ctx, cancel := context.WithTimeout(ctx, node.PeerTimeout)
	defer cancel()
	if stats, err := n.programs.Runtime.ShowStat(ctx); err == nil {
		for _, s := range stats {
			isNodeBackend := s.Backend == haproxy.BackendReadWrite || s.Backend == haproxy.BackendReadOnly
			if isNodeBackend && !slices.Contains(t.Servers, s.Server) && s.Server != "BACKEND" && s.Server != "FRONTEND" {
				t.Servers = append(t.Servers, s.Server)
			}
		}
	}
	c, err := n.ConnectLocalPostgres(ctx)
	if err != nil {
		return t
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	rows, err := c.Query(ctx, "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary")
	if err != nil {
		return t
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		if rows.Scan(&name) == nil {
			t.Slots = append(t.Slots, name)
		}
	}
	t.Primary = n.keeper.Status().Self
	return t
}
