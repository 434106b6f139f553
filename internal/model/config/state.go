package config

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
)

// Phase says how far a host has come in becoming a node.
type Phase string

// Phases of a host, in order.
const (
	PhasePreparing Phase = "preparing" // init or join has begun to write; neither has finished
	PhaseReady     Phase = "ready"     // everything that the daemon needs is on disk
)

// State says which node of which cluster this host is. It is written by init
// and join, and read by everything else.
type State struct {
	ClusterID   string           `json:"cluster_id"`
	ClusterName string           `json:"cluster_name"`
	Node        string           `json:"node"`
	Role        cluster.NodeRole `json:"role"`
	Phase       Phase            `json:"phase"`
	CreatedAt   time.Time        `json:"created_at"`
	// Founder is true on the node that ran init: it starts etcd as a cluster of
	// one and bootstraps PostgreSQL.
	Founder bool `json:"founder"`
	// Founded is true once the founder's etcd holds the cluster's record: from
	// then on an empty etcd directory is a lost one, never a new cluster.
	Founded bool `json:"founded,omitempty"`
	// Adopted is the PostgreSQL data directory that init took over, if any.
	Adopted string `json:"adopted,omitempty"`
	// SystemID is the system identifier of an adopted data directory.
	SystemID string `json:"system_id,omitempty"`
	// TokenID is the join token this node came in with.
	TokenID string `json:"token_id,omitempty"`
	// InitialCluster maps member names to etcd peer URLs for the first start.
	InitialCluster map[string]string `json:"initial_cluster,omitempty"`
	// Settings is what init was asked for; it is written to etcd by the first
	// start of the founder and not read after that.
	Settings *cluster.Settings `json:"settings,omitempty"`
	// Restored is true on a node that has its database from another cluster's backups. Its
	// first start makes an etcd of the state that they had ([Paths.Restored]), unless it has
	// adopted the database for a cluster of its own.
	Restored bool `json:"restored,omitempty"`
	// Backups has the founder switch backups on by itself, as soon as a second data node can
	// hold a copy.
	Backups bool `json:"backups,omitempty"`
	// Offers are the tokens that the founder makes by itself as soon as others can join: those
	// of the shared secrets that init was given.
	Offers []cluster.SharedToken `json:"offers,omitempty"`
	// SANs are names of the load balancer given on this node.
	SANs []string `json:"sans,omitempty"`
	// Removed is set once this node knows that it is no member any more.
	Removed *Removal `json:"removed,omitempty"`
}

// ErrNoNode says that this host is not a node of any cluster.
var ErrNoNode = errors.New("this host is not a node of a cluster: run pgha init for a new cluster, or pgha join TOKEN")

// LoadState reads the state. A host without one gives ErrNoNode.
func LoadState(p Paths) (State, error) {
	var s State
	err := fsx.ReadJSON(p.State(), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return s, ErrNoNode
	}
	if err != nil {
		return s, fmt.Errorf("read node state: %w", err)
	}
	if s.ClusterID == "" || s.Node == "" {
		return s, fmt.Errorf("read node state: %s names no cluster and node: restore it from a backup, or pgha reset", p.State())
	}
	return s, nil
}

// Save writes the state durably.
func (s State) Save(p Paths) error { return fsx.WriteJSON(p.State(), s, 0o600) }

// LastMembers returns the roster as the daemon has last written it to disk. There
// is none on a node that has never seen its cluster.
func LastMembers(p Paths) ([]cluster.Member, error) {
	var c struct {
		Members []cluster.Member `json:"members"`
	}
	if err := fsx.ReadJSON(p.Roster(), &c); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return c.Members, nil
}

// LoadNode reads which node of which cluster this host is.
func LoadNode(p Paths) (State, File, error) {
	state, err := LoadState(p)
	if err != nil {
		return state, File{}, err
	}
	if state.Phase != PhaseReady {
		return state, File{}, fmt.Errorf("%s was interrupted on this host: run the same command again, or pgha reset", InitOrJoin(state))
	}
	cfg, err := Load(p.Config())
	if err != nil {
		return state, File{}, err
	}
	if cfg.Name != state.Node || cfg.Cluster != state.ClusterName || cfg.Role != state.Role {
		return state, cfg, fmt.Errorf("%s says this is the %s node %q of cluster %q, but the data on disk belongs to the %s node %q of cluster %q: put the configuration right, or pgha reset",
			p.Config(), cfg.Role, cfg.Name, cfg.Cluster, state.Role, state.Node, state.ClusterName)
	}
	return state, cfg, nil
}

// InitOrJoin names the command by which this host has become a node, or has begun to.
func InitOrJoin(s State) string {
	if s.Restored {
		return "pgha init --restore"
	}
	if s.Founder {
		return "pgha init"
	}
	return "pgha join"
}

// Removal says since when and by whom a node is no member any more.
type Removal struct {
	At  time.Time `json:"at,omitzero"` // zero: not known any more
	By  string    `json:"by,omitempty"`
	Why string    `json:"why"`
}

// Text says in words that a node was removed from a cluster.
func (r Removal) Text(clusterName string) string {
	text := fmt.Sprintf("this node was removed from cluster %q", clusterName)
	if r.By != "" {
		text += " by " + r.By
	}
	if !r.At.IsZero() {
		text += " at " + r.At.UTC().Format(time.RFC3339)
	}
	if r.Why != "" {
		text += " (" + r.Why + ")"
	}
	return text
}

// RemovalToDo is the way out of it.
const RemovalToDo = "take it in again, or use the host for something else: pgha reset, then pgha join TOKEN"

// Roster is what a node must know at start, before it can ask anybody: whom
// the firewall has to let in so that a quorum can form at all, and whom the API,
// for it is then that people come to look.
type Roster struct {
	Members     []cluster.Member                              `json:"members"`
	Settings    cluster.Settings                              `json:"settings"`
	Credentials map[cluster.CredentialKind]cluster.Credential `json:"credentials,omitempty"`
}

// Identity is that of the node's cluster.
func (s State) Identity() cluster.Identity {
	return cluster.Identity{ID: s.ClusterID, Name: s.ClusterName, CreatedAt: s.CreatedAt}
}
