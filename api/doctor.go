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

// PathExaminations is the endpoint that runs the members' self-checks.
const PathExaminations = "/v1/doctor/nodes"

// PathAlive is the liveness endpoint. It only returns an [AliveAnswer].
const PathAlive = "/v1/alive"

// Vitals is the daemon's in-memory view of its node and the cluster.
type Vitals struct {
	Config   config.File      `json:"config"` // as read at daemon startup
	Members  []cluster.Member `json:"members"`
	Settings cluster.Settings `json:"settings"`
	JoinOpen bool             `json:"join_open"` // an unused join token is valid
	Report   Report           `json:"report"`
	Patroni  []string         `json:"patroni"` // members listed in Patroni's keys
	Etcd     EtcdStatus       `json:"etcd"`    // zero while etcd is not running

	HostEvents HostEventSource `json:"host_events,omitzero"`
	// Notify is nil on a witness and in older versions.
	Notify *NotifyState `json:"notify,omitempty"`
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
	Refused                       uint64 // unauthorized connections and requests since startup
	Version                       string // server version
	ClusterVersion                string // "" until decided
}

// EtcdMember is one member of the etcd cluster.
type EtcdMember struct {
	ID        uint64
	Name      string // "" until Started
	PeerURL   string
	ClientURL string // "" on a witness, and until Started
	Learner   bool
	Started   bool // has published its attributes through the leader
}

// Examinations holds the self-check results of the nodes.
type Examinations struct {
	Status  Status                 `json:"status"`
	Members []cluster.Member       `json:"members"`
	Nodes   map[string]Examination `json:"nodes"` // keyed by the name of each queried node
}

// Examination is one node's self-check result or error.
type Examination struct {
	Facts json.RawMessage `json:"facts,omitempty"`
	Error string          `json:"error,omitempty"`
}

// Examinations runs the self-checks of the named nodes, or of all reachable nodes if names is empty.
func (l *Local) Examinations(ctx context.Context, names ...string) (Examinations, error) {
	path := PathExaminations
	if len(names) > 0 {
		path += "?" + url.Values{"node": names}.Encode()
	}
	return fetch[Examinations](ctx, l, http.MethodGet, path, nil)
}

// AliveAnswer is the liveness response. It carries the member's current time.
type AliveAnswer struct {
	At time.Time `json:"at"`
}
