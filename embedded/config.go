package embedded

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/pkg/v3/featuregate"
	"go.etcd.io/etcd/server/v3/embed"
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp" // defines the linked variables
	"go.etcd.io/etcd/server/v3/features"
	"go.etcd.io/etcd/server/v3/storage/wal"
)

const (
	defaultQuota          = 256 << 20
	defaultDataSegment    = 16 << 20
	defaultWitnessSegment = 4 << 20
	defaultHeartbeat      = 100 * time.Millisecond
	defaultElection       = time.Second
	maxLearners           = 8
	compactionWindow      = "5m"
	tlsMinVersion         = "TLS1.3"
	snapshotEntries       = 100
)

// Profile holds raft's timers. They must be equal on all members.
type Profile struct {
	Heartbeat time.Duration // default 100 ms
	Election  time.Duration // default 1 s; at least five heartbeats
}

// Config describes this process's etcd member.
type Config struct {
	Name    string // member name, unique in the cluster
	DataDir string // created with mode 0700 if missing
	WALDir  string // directory of the write-ahead log; "" = inside DataDir

	PeerURL   string // https://IP:2380, listened on and advertised
	ClientURL string // https://IP:2379; "" = no client listener (witness)

	// One certificate for both ports and both directions: it needs both
	// extended key uses, the IP of PeerURL and an authority key identifier.
	// Certificate and key are read again at each handshake, so a renewed leaf
	// needs no restart; a new CAFile does. The three may be one file.
	CertFile, KeyFile, CAFile string

	// Caller identifies a client by its certificate. An error rejects the client with that text. If nil, every client is CallerNode.
	Caller func(tls.ConnectionState) (Caller, error)
	// PatroniPrefix is the key prefix that CallerPatroni may use; "" = none.
	PatroniPrefix string
	// Peer rejects certificates that the CA signed but that belong to no member. If nil, all are accepted.
	Peer func(tls.ConnectionState) error

	Token          string            // initial cluster token: the cluster's UUID
	InitialCluster map[string]string // name -> peer URL of members to ask; only used without data
	// Bootstrap creates a new cluster if there is no data. Set it only for the first start of the first node. The start fails if
	// a member of InitialCluster responds.
	Bootstrap bool

	Profile         Profile
	QuotaBytes      int64 // maximum database size; default 256 MiB
	WALSegmentBytes int64 // default 16 MiB, 4 MiB without a client listener

	// Due reports whether to rescan the peer connections, given the time of the last scan. The scan sets TCP timeouts on new
	// connections. If nil, it runs every second.
	Due func(last time.Time) bool

	FatalFile string      // where a fatal cause is recorded; default DataDir/../etcd-fatal.json
	OnFatal   func(error) // called once on etcd's goroutine after the record was written; must not call the Server

	Log *slog.Logger
}

// HasData reports whether the configured directories hold an etcd member.
func (c Config) HasData() bool { return wal.Exist(c.walDir()) }

func (c Config) walDir() string {
	return cmp.Or(c.WALDir, filepath.Join(c.DataDir, "member", "wal"))
}

func (c Config) dbPath() string { return filepath.Join(c.DataDir, "member", "snap", "db") }

// withDefaults fills in the defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	c.Profile.Heartbeat = cmp.Or(c.Profile.Heartbeat, defaultHeartbeat)
	c.Profile.Election = cmp.Or(c.Profile.Election, defaultElection)
	c.QuotaBytes = cmp.Or(c.QuotaBytes, defaultQuota)
	if c.WALSegmentBytes == 0 {
		c.WALSegmentBytes = defaultDataSegment
		if c.ClientURL == "" {
			c.WALSegmentBytes = defaultWitnessSegment
		}
	}
	c.FatalFile = cmp.Or(c.FatalFile, filepath.Join(filepath.Dir(filepath.Clean(c.DataDir)), "etcd-fatal.json"))
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.Log = c.Log.With("component", "etcd")
	return c, c.validate()
}

func (c Config) validate() error {
	var errs []error
	addErr := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrConfig}, args...)...))
	}
	if c.Name == "" || strings.ContainsAny(c.Name, "=, ") {
		addErr("name %q must not be empty or contain '=', ',' or spaces", c.Name)
	}
	if c.DataDir == "" {
		addErr("data directory is not set")
	}
	if c.Token == "" {
		addErr("cluster token is empty")
	}
	for kind, path := range map[string]string{"certificate": c.CertFile, "key": c.KeyFile, "CA": c.CAFile} {
		if _, err := os.Stat(path); err != nil {
			addErr("%s file: %w", kind, err)
		}
	}
	if _, err := parseURL(c.PeerURL); err != nil {
		addErr("peer URL: %w", err)
	}
	if c.ClientURL != "" {
		if _, err := parseURL(c.ClientURL); err != nil {
			addErr("client URL: %w", err)
		}
	}
	if c.Profile.Heartbeat < time.Millisecond || c.Profile.Election < 5*c.Profile.Heartbeat {
		addErr("election timeout %s must be at least five times the heartbeat %s", c.Profile.Election, c.Profile.Heartbeat)
	}
	if c.QuotaBytes < 1<<20 || c.WALSegmentBytes < 1<<16 {
		addErr("quota (%d bytes) or WAL segment size (%d bytes) is too small", c.QuotaBytes, c.WALSegmentBytes)
	}
	return errors.Join(errs...)
}

// parseURL accepts only https://IP:port, because etcd listens on addresses, not names.
func parseURL(raw string) (url.URL, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return url.URL{}, fmt.Errorf("parse %q: %w", raw, err)
	}
	if u.Scheme != "https" || net.ParseIP(u.Hostname()) == nil || u.Port() == "" || u.Path != "" {
		return url.URL{}, fmt.Errorf("%q is not of the form https://IP:port", raw)
	}
	return *u, nil
}

func (c Config) tlsInfo() transport.TLSInfo {
	return transport.TLSInfo{
		CertFile: c.CertFile, KeyFile: c.KeyFile, TrustedCAFile: c.CAFile, ClientCertAuth: true,
	}
}

// embedConfig translates to etcd's own configuration. cluster is the initial
// cluster as name -> peer URL; with data it is ignored by etcd.
func (c Config) embedConfig(state string, cluster map[string]string) (*embed.Config, error) {
	peer, err := parseURL(c.PeerURL)
	if err != nil {
		return nil, fmt.Errorf("peer URL: %w", err)
	}
	ec := embed.NewConfig()
	ec.Name, ec.Dir, ec.WalDir = c.Name, c.DataDir, c.WALDir
	// This package serves both ports (listeners.go).
	ec.ListenPeerUrls, ec.AdvertisePeerUrls = []url.URL{}, []url.URL{peer}
	ec.ListenClientUrls, ec.AdvertiseClientUrls = []url.URL{}, []url.URL{}
	if c.ClientURL != "" {
		client, err := parseURL(c.ClientURL)
		if err != nil {
			return nil, fmt.Errorf("client URL: %w", err)
		}
		ec.AdvertiseClientUrls = []url.URL{client}
	}
	ec.PeerTLSInfo = c.tlsInfo() // for outgoing peer connections
	ec.TlsMinVersion = tlsMinVersion

	pairs := make([]string, 0, len(cluster))
	for name, u := range cluster {
		pairs = append(pairs, name+"="+u)
	}
	slices.Sort(pairs)
	ec.InitialCluster = strings.Join(pairs, ",")
	ec.InitialClusterToken = c.Token
	ec.ClusterState = state

	ec.TickMs = uint(c.Profile.Heartbeat.Milliseconds())
	ec.ElectionMs = uint(c.Profile.Election.Milliseconds())
	ec.PreVote, ec.StrictReconfigCheck = true, true
	ec.MaxLearners = maxLearners
	ec.QuotaBackendBytes = c.QuotaBytes
	// Flush the database rarely: each flush rewrites pages, and the gate's lease is renewed several times a second. Committed
	// entries are in the WAL and are replayed after a crash.
	ec.BackendBatchInterval = 30 * time.Second
	// etcd compacts its in-memory log after this many entries. At startup it does so before raft knows that they are applied, and
	// a member that then campaigns crashes with "requested index is unavailable due to compaction". Snapshotting to disk just as
	// often ensures that no entry replayed at startup is compacted.
	ec.SnapshotCount = snapshotEntries
	ec.AutoCompactionMode, ec.AutoCompactionRetention = embed.CompactorModePeriodic, compactionWindow
	gate, ok := ec.ServerFeatureGate.(featuregate.MutableFeatureGate)
	if !ok {
		return nil, fmt.Errorf("set etcd features: %T cannot be changed", ec.ServerFeatureGate)
	}
	// On a multihomed host, SetMemberLocalAddr dials peers from the address in our certificate and in their firewall. It is
	// IPv4-only because etcd 3.7 appends a port without brackets. CompactHashCheck stays off: see Compare.
	localAddr, err := netip.ParseAddr(peer.Hostname())
	if err != nil {
		return nil, fmt.Errorf("peer URL: %w", err)
	}
	err = gate.SetFromMap(map[string]bool{string(features.SetMemberLocalAddr): localAddr.Is4()})
	if err != nil {
		return nil, fmt.Errorf("set etcd features: %w", err)
	}
	return ec, nil
}
