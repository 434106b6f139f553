package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// PathExaminations is where a node has the members look at themselves.
const PathExaminations = "/v1/doctor/nodes"

// PathAlive is where a member answers with [AliveAnswer], and does nothing else.
const PathAlive = "/v1/alive"

// Vitals are what the daemon has in memory of its node and the cluster.
type Vitals struct {
	Config   config.File      `json:"config"` // as the daemon has read it when it started
	Members  []cluster.Member `json:"members"`
	Settings cluster.Settings `json:"settings"`
	JoinOpen bool             `json:"join_open"` // an unused join token is valid
	Report   Report           `json:"report"`
	Patroni  []string         `json:"patroni"` // the members that Patroni's keys name
	Etcd     EtcdStatus       `json:"etcd"`    // zero while it does not run
}

// EtcdStatus is a member's own view of etcd, which can lag behind the leader's.
type EtcdStatus struct {
	MemberID, LeaderID, ClusterID uint64 // LeaderID 0: none known
	Learner                       bool
	Term, Applied, Committed      uint64
	DBSize, DBInUse               int64 // bytes on disk, bytes in use
	Members                       []EtcdMember
	Alarms                        []string // "NOSPACE" (quota reached), "CORRUPT"
	HasLeader, IsLeader           bool
	Refused                       uint64 // connections and requests turned away since the start, for whose they were
	Version                       string // of its server
	ClusterVersion                string // "" until decided
}

// EtcdMember is one member of the etcd cluster.
type EtcdMember struct {
	ID        uint64
	Name      string // "" until the member has made itself known
	PeerURL   string
	ClientURL string // "" on a witness, and until it has made itself known
	Learner   bool
	Started   bool // has made itself known through the leader at least once
}

// Examinations are what a look at all nodes has found.
type Examinations struct {
	Status  Status                 `json:"status"`
	Members []cluster.Member       `json:"members"`
	Nodes   map[string]Examination `json:"nodes"` // by name, of each that was asked
}

// Examination is what a node's own look at itself has found, or why there is none.
type Examination struct {
	Facts json.RawMessage `json:"facts,omitempty"`
	Error string          `json:"error,omitempty"`
}

// Examinations has the nodes with these names, or all that answer, look at
// themselves.
func (l *Local) Examinations(ctx context.Context, names ...string) (Examinations, error) {
	path := PathExaminations
	if len(names) > 0 {
		path += "?" + url.Values{"node": names}.Encode()
	}
	var e Examinations
	return e, l.Call(ctx, http.MethodGet, path, nil, &e)
}

// AliveAnswer tells a member that this one lives, and what its clock says.
type AliveAnswer struct {
	At time.Time `json:"at"`
}
