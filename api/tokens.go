package api

import (
	"context"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
)

// MemberInfo combines a member list entry with its etcd state.
type MemberInfo struct {
	Name    string           `json:"name"`
	Role    cluster.NodeRole `json:"role"`
	Address string           `json:"address"`
	API     string           `json:"api"` // host:port of its daemon
	Version string           `json:"version"`
	// State is "member", "joining", "unreachable", or "abandoned" for a join that stalled long enough to be dropped.
	State      string    `json:"state"`
	Postgres   string    `json:"postgres,omitempty"` // primary or replica
	Etcd       string    `json:"etcd"`               // voter, learner or none
	EtcdLeader bool      `json:"etcd_leader,omitempty"`
	EtcdID     string    `json:"etcd_id,omitempty"` // hexadecimal
	Since      time.Time `json:"since"`
	// Site is set in a cluster with several sites.
	Site string `json:"site,omitempty"`
}

// Ghost is an orphaned cluster entry that belongs to no node.
type Ghost struct {
	What string `json:"what"`
	Mend string `json:"mend"` // command that fixes it
}

// MemberList holds the current members, orphaned entries and former members.
type MemberList struct {
	Members []MemberInfo           `json:"members"`
	Ghosts  []Ghost                `json:"ghosts"`
	Former  []cluster.FormerMember `json:"former"`
}

// MemberList returns the cluster's members and orphaned entries.
func (l *Local) MemberList(ctx context.Context) (MemberList, error) {
	return fetch[MemberList](ctx, l, http.MethodGet, "/v1/members", nil)
}

// TokenRequest asks for a join token.
type TokenRequest struct {
	Role cluster.NodeRole `json:"role"`
	Name string           `json:"name,omitempty"`
	TTL  time.Duration    `json:"ttl,omitempty"` // nanoseconds; 0 = the default
	Uses int              `json:"uses,omitempty"`
	// Replaces is the member whose place the new node takes, "" for none.
	Replaces string `json:"replaces,omitempty"`
	// Site is the site of the new node, "" for the active site.
	Site string `json:"site,omitempty"`
}

// TokenAnswer carries a new token. It is shown once.
type TokenAnswer struct {
	Token   string           `json:"token"`
	ID      string           `json:"id"`
	Role    cluster.NodeRole `json:"role"`
	Expires time.Time        `json:"expires"`
}
