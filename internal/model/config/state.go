package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
)

// Phase is the progress of a host's setup as a node.
type Phase string

// Phases of a host, in order.
const (
	PhasePreparing Phase = "preparing" // init or join has started writing, but not finished
	PhaseReady     Phase = "ready"     // everything that the daemon needs is on disk
)

// State identifies this node and its cluster. Init and join write it; all other code reads it.
type State struct {
	ClusterID   string           `json:"cluster_id"`
	ClusterName string           `json:"cluster_name"`
	Node        string           `json:"node"`
	Role        cluster.NodeRole `json:"role"`
	Phase       Phase            `json:"phase"`
	CreatedAt   time.Time        `json:"created_at"`
	// IsBootstrapNode is true on the node that ran init, which starts a single-member etcd and bootstraps PostgreSQL.
	IsBootstrapNode bool `json:"founder"`
	// Bootstrapped is true once the bootstrap node's etcd holds the cluster's record. From then on, an empty etcd directory means
	// lost data, never a new cluster.
	Bootstrapped bool `json:"founded,omitempty"`
	// Adopted is the PostgreSQL data directory that init took over, if any.
	Adopted string `json:"adopted,omitempty"`
	// SystemID is the system identifier of an adopted data directory.
	SystemID string `json:"system_id,omitempty"`
	// TokenID identifies the token with which this node joined.
	TokenID string `json:"token_id,omitempty"`
	// InitialCluster maps member names to etcd peer URLs for the first start.
	InitialCluster map[string]string `json:"initial_cluster,omitempty"`
	// Settings holds the settings passed to init. The bootstrap node writes them to etcd at its first start and does not read them again.
	Settings *cluster.Settings `json:"settings,omitempty"`
	// Restored is true if the node's database came from another cluster's backups. The first start rebuilds etcd from the state
	// in these backups ([Paths.Restored]), unless the node adopted the database for a new cluster.
	Restored bool `json:"restored,omitempty"`
	// Backups makes the bootstrap node enable backups as soon as a second data node can hold a copy.
	Backups bool `json:"backups,omitempty"`
	// SharedTokens are the tokens of the shared secrets passed to init. The bootstrap node creates them as soon as other nodes can join.
	SharedTokens []cluster.SharedToken `json:"offers,omitempty"`
	// SANs are the load balancer names configured on this node.
	SANs []string `json:"sans,omitempty"`
	// Removed is set once this node learns that it is no longer a member.
	Removed *Removal `json:"removed,omitempty"`
}

// ErrNoNode says that this host is not a node of any cluster.
var ErrNoNode = errors.New("this host is not a node of a cluster: run pgha init for a new cluster, or pgha join TOKEN")

// LoadState reads the state. It returns ErrNoNode if the host is no node. If the state is lost or damaged, the error has a command
// (package remedy), and the result has the names from the configuration.
func LoadState(p Paths) (State, error) {
	data, err := fsx.ReadFile(p.State())
	isMissing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isMissing {
		return State{}, fmt.Errorf("read node state: read %s: %w", p.State(), err)
	}
	s, err := parseState(p, data)
	if err == nil {
		return s, nil
	}
	cfg, configErr := Load(p.Config())
	s = State{ClusterName: cfg.Cluster, Node: cfg.Name, Role: cfg.Role}
	if isMissing {
		err = fmt.Errorf("%s is missing", p.State())
	}
	if _, spareErr := LoadSpareState(p); spareErr == nil {
		return s, remedy.With(err, remedy.Fix)
	}
	if isMissing && configErr != nil {
		return State{}, ErrNoNode
	}
	if isMissing {
		err = fmt.Errorf("%w (if %s has a disk of its own, mount it instead)", err, p.Lib)
	}
	return s, WithRejoinRemedy(p, s.Node, err)
}

// LoadSpareState reads the spare copy of the state.
func LoadSpareState(p Paths) (State, error) { return parseState(p, p.ReadSpare(p.State())) }

func parseState(p Paths, data []byte) (s State, err error) {
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("%s is damaged: %w", p.State(), err)
	}
	if s.ClusterID == "" || s.Node == "" {
		return s, fmt.Errorf("%s lacks the cluster ID or node name", p.State())
	}
	return s, nil
}

// Save writes the state durably.
func (s State) Save(p Paths) error {
	if err := fsx.WriteJSON(p.State(), s, 0o600); err != nil {
		return err
	}
	p.UpdateSpare(p.State())
	return nil
}

// CachedMembers returns the member list that the daemon last wrote to disk. It is empty on a node that has never reached its cluster.
func CachedMembers(p Paths) ([]cluster.Member, error) {
	var c struct {
		Members []cluster.Member `json:"members"`
	}
	if err := fsx.ReadJSON(p.Roster(), &c); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return c.Members, nil
}

// LoadNode reads the state and the configuration, and checks that they describe the same node.
func LoadNode(p Paths) (State, File, error) {
	state, err := LoadState(p)
	if err != nil {
		return state, File{}, err
	}
	cfg, err := LoadFor(p, state)
	return state, cfg, err
}

// LoadFor reads the configuration, and checks that it describes the node of state.
func LoadFor(p Paths, state State) (File, error) {
	if state.Phase != PhaseReady {
		return File{}, fmt.Errorf("%s was interrupted on this host: run the same command again, or pgha reset", SetupCommand(state))
	}
	cfg, err := Load(p.Config())
	if err != nil {
		return File{}, err
	}
	if cfg.Name != state.Node || cfg.Cluster != state.ClusterName || cfg.Role != state.Role {
		return cfg, fmt.Errorf("%s describes the %s node %q of cluster %q, "+
			"but the data on disk belongs to the %s node %q of cluster %q (a host that is to become another node needs pgha reset)",
			p.Config(), cfg.Role, cfg.Name, cfg.Cluster, state.Role, state.Node, state.ClusterName)
	}
	return cfg, nil
}

// SetupCommand returns the command that set up this node, or began to.
func SetupCommand(s State) string {
	if s.Restored {
		return "pgha init --restore"
	}
	if s.IsBootstrapNode {
		return "pgha init"
	}
	return "pgha join"
}

// Removal records the time, actor and reason of a node's removal.
type Removal struct {
	At  time.Time `json:"at,omitzero"` // zero if unknown
	By  string    `json:"by,omitempty"`
	Why string    `json:"why"`
}

// Text describes the removal for the operator.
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

// RemovalRemedy tells the operator how to reuse a removed node.
const RemovalRemedy = "to reuse this host, run pgha reset, then pgha join TOKEN if it should rejoin the cluster"

// ClusterCache is the state that a node needs before etcd is available. The firewall must admit the members so that a quorum can
// form, and the API needs the credentials because operators log in during outages.
type ClusterCache struct {
	Members     []cluster.Member                              `json:"members"`
	Settings    cluster.Settings                              `json:"settings"`
	Credentials map[cluster.CredentialKind]cluster.Credential `json:"credentials,omitempty"`
	// Former members may call before there is a quorum: one of them may have started a later generation.
	Former []cluster.FormerMember `json:"former,omitempty"`
	// Trust is dropped by an earlier version, which may then write unsigned settings.
	Trust Trust `json:"trust,omitzero"`
}

// Identity returns the identity of the node's cluster.
func (s State) Identity() cluster.Identity {
	return cluster.Identity{ID: s.ClusterID, Name: s.ClusterName, CreatedAt: s.CreatedAt}
}
