package node

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/pg/patroni"
	"pgha/systemd"
)

// Node is what every part of a node's daemon holds: what this node knows of the cluster,
// whom it can ask, and what it tells.
type Node struct {
	// Paths, Config and State are as they were when the daemon started.
	Paths  config.Paths
	Config config.File
	State  config.State

	Log   *slog.Logger
	PKI   pki.Dir       // set before anybody needs a certificate
	Certs *pki.Reloader // this node's own certificate
	// Sealing is the key to the cluster's secrets. A witness has none.
	Sealing *cluster.SealingKey
	Peers   Peers
	Pace    Pace // how often this node looks

	host   Host
	logs   *slog.Logger // of those who name themselves in it
	client atomic.Pointer[clientv3.Client]
	store  atomic.Pointer[cluster.Store]
	kick   chan struct{} // wakes the reconciler
	news   eventLog      // events that are not stored yet
	memory memory        // what was last known of the whole cluster

	tasks map[string]served // by name; whole before anybody can ask

	stateMu sync.Mutex // one change of the state file at a time

	mu        sync.Mutex
	waiting   string               // what the start waits for; "" once it is over
	etcdState string               // running, or why not
	problems  map[string]problem   // active, by label
	world     World                // what the reconciler saw last
	admitted  map[string]admission // by name: members that the roster may not have shown yet
	rest      map[[3]string]*patroni.Client
}

// Host is what only the daemon of this node can say or do.
type Host struct {
	// Report is what this node knows of itself. It needs no quorum and no peer.
	Report func(context.Context) api.Report
	// OutOfService is the status of a node that must not serve any more; nil: it may.
	OutOfService func() *api.Status
	// Etcd is how this node's etcd member sees the others.
	Etcd func(context.Context) (api.EtcdStatus, error)
	// Generation counts how often the cluster was begun anew; 0 = not known.
	Generation func() uint64
	// Stranger hears that a peer takes this node for no member.
	Stranger func()
}

// New makes the handle of a node by what is on its disk. Before it can ask others it
// needs its certificates: see [Node.Identify].
func New(paths config.Paths, cfg config.File, state config.State, log *slog.Logger, host Host) *Node {
	n := &Node{
		Paths: paths, Config: cfg, State: state, Log: log.With("component", "pgha"), logs: log, host: host,
		kick: make(chan struct{}, 1), waiting: "starting", etcdState: EtcdStarting,
		tasks: map[string]served{}, problems: map[string]problem{}, admitted: map[string]admission{}, rest: map[[3]string]*patroni.Client{},
	}
	n.Peers.n, n.Peers.last, n.Peers.recent, n.Peers.silent = n, map[string]api.Report{}, map[string]api.Recent{}, map[string]bool{}
	n.Pace.Hurry()
	return n
}

// Identify gives the node the certificate by which the others know it.
func (n *Node) Identify(certs *pki.Reloader) {
	n.Certs = certs
	n.Peers.connect()
}

// World is what is known of the cluster, as of one round of the reconciler.
type World struct {
	Members  []cluster.Member
	Settings cluster.Settings
	// SettingsRev is etcd's revision of Settings; 0 before they were read from etcd.
	SettingsRev int64

	Former   []cluster.FormerMember
	JoinOpen bool // unexpired join tokens exist
	Tokens   int  // how many
	View     patroni.ClusterView
	Viewed   bool      // View was read from etcd in this round
	ViewedAt time.Time // when View was last read from etcd
	Secrets  *cluster.Secrets
	CA       *cluster.CAState         // nil: it was never replaced
	Taken    map[string]cluster.Taken // by name: what the members have followed
	Planned  *Schedule                // nil: none
	Backups  *api.Backups             // as they were last seen; nil: there never were any

	Restoring *api.Restoring // nil: the cluster is not put back to another state
	Restored  time.Time      // when the database was last stopped for that; zero: never
	Undo      *api.Undo      // nil: there is no way back by what was moved aside

	// Generation and Record are the cluster's generation and the gate's record as they
	// stand in etcd at Revision, nil for none.
	Generation, Record []byte
	Revision           int64

	Major        *api.MajorUpgrade // nil: PostgreSQL's major version does not change
	MajorChanged time.Time         // when that of another one was made the cluster's database; zero: never

	Credentials map[cluster.CredentialKind]cluster.Credential // of people and monitoring systems
	Forged      []cluster.CredentialKind                      // that no data node has made
}

// World is what the last round has read.
func (n *Node) World() World {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.world
}

// DataAddrs are the addresses of the data nodes.
func (w World) DataAddrs() (data []netip.Addr) {
	for _, m := range w.Members {
		if m.Role == cluster.RoleData {
			data = append(data, m.Addr)
		}
	}
	return data
}

// Schedule is a planned switchover as it stands in etcd.
type Schedule struct {
	api.PlannedSwitchover
	Key string `json:"-"`
	Rev int64  `json:"-"` // of its key
}

// Remember makes w the world that everybody sees.
func (n *Node) Remember(w World) {
	n.mu.Lock()
	w.Members = n.withAdmitted(w.Members, time.Now())
	n.world = w
	n.mu.Unlock()
}

// admitFor is how long a member that was let in may be missing from the roster
// as it is read: longer than a round of the reconciler takes to read it.
const admitFor = 10 * time.Second

// admission is a member that was let in, and until when that holds by itself.
type admission struct {
	member cluster.Member
	until  time.Time
}

// Admit makes a member known here before the roster shows it.
func (n *Node) Admit(m cluster.Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.admitted[m.Name] = admission{m, time.Now().Add(admitFor)}
	if !Includes(n.world.Members, m.Name) {
		n.world.Members = append(slices.Clip(n.world.Members), m)
	}
}

// withAdmitted adds to a roster the members that were let in while it was being
// read: a round that ended without them would shut them out again until the
// next. The caller holds n.mu.
func (n *Node) withAdmitted(roster []cluster.Member, now time.Time) []cluster.Member {
	for name, a := range n.admitted {
		if Includes(roster, name) || now.After(a.until) {
			delete(n.admitted, name)
			continue
		}
		roster = append(slices.Clip(roster), a.member)
	}
	return roster
}

// Others are the members of the roster but this node.
func (n *Node) Others() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(n.World().Members), func(m cluster.Member) bool { return m.Name == n.Config.Name })
}

// Includes says whether a roster has a member of that name.
func Includes(roster []cluster.Member, name string) bool {
	return slices.ContainsFunc(roster, func(m cluster.Member) bool { return m.Name == name })
}

// Wake begins a round of the reconciler now.
func (n *Node) Wake() {
	select {
	case n.kick <- struct{}{}:
	default:
	}
}

// Woken receives when a round is to begin at once.
func (n *Node) Woken() <-chan struct{} { return n.kick }

// Report is what this node knows of itself. It needs no quorum and no peer.
func (n *Node) Report(ctx context.Context) api.Report { return n.host.Report(ctx) }

// EtcdStatus is how this node's etcd member sees the others; an error while it does not run.
func (n *Node) EtcdStatus(ctx context.Context) (api.EtcdStatus, error) { return n.host.Etcd(ctx) }

// UseEtcd has everybody use the etcd member that runs now; nil: none does.
func (n *Node) UseEtcd(c *clientv3.Client, store *cluster.Store) {
	n.client.Store(c)
	n.store.Store(store)
}

// Etcd returns the local member's client, or says why there is none now:
// the member can end at any time.
func (n *Node) Etcd() (*clientv3.Client, error) {
	if c := n.client.Load(); c != nil {
		return c, nil
	}
	return nil, n.NotReady()
}

// Store is the store of the running etcd member, of which there may be
// several in the daemon's life.
func (n *Node) Store() (*cluster.Store, error) {
	if store := n.store.Load(); store != nil {
		return store, nil
	}
	return nil, n.NotReady()
}

const (
	// EtcdStarting is the state of the etcd member until its first start has ended.
	EtcdStarting = "starting"
	// EtcdRunning is its state once it is of use.
	EtcdRunning = "running"
)

// SetEtcdState says whether this node's etcd member runs, or why not.
func (n *Node) SetEtcdState(s string) {
	n.mu.Lock()
	n.etcdState = s
	n.mu.Unlock()
}

// EtcdState is what SetEtcdState was told last.
func (n *Node) EtcdState() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.etcdState
}

// NotReady says, as an error, what this node still waits for.
func (n *Node) NotReady() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	why := "etcd: " + n.etcdState
	if n.waiting != "" {
		why = n.waiting + "; " + why
	}
	return &cluster.Error{Code: cluster.CodeUnavailable, Message: "this node is not ready: " + why}
}

// SetWaiting says what the start waits for, in the log, to systemd and in
// status; "" says that it waits for nothing more.
func (n *Node) SetWaiting(what string) {
	n.mu.Lock()
	changed := n.waiting != what
	n.waiting = what
	n.mu.Unlock()
	if !changed {
		return
	}
	if what == "" {
		what = "running"
	}
	n.Log.Info("start", "state", what)
	if err := systemd.NotifyStatus(what); err != nil {
		n.Log.Warn("cannot tell systemd", "err", err)
	}
}

// Waiting is what the start waits for; "" once it is over.
func (n *Node) Waiting() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.waiting
}
