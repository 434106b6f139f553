package haproxy

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/template"
	"time"

	"pgha/assets"
)

// Names of the backends, and of the frontends that lead to them.
const (
	BackendReadWrite = "be_rw" // the sessions to the primary
	BackendReadOnly  = "be_ro" // the replicas
	// BackendPrimary knows which server is the primary, and carries no sessions.
	BackendPrimary = "be_primary"

	FrontendReadWrite = "fe_rw"
	FrontendReadOnly  = "fe_ro"
)

// For the health endpoint alone.
const (
	backendLive = "be_live" // its server is this node's pgha
	backendHope = "be_hope" // its server is HAProxy itself, see patience
)

// waiting is where sessions wait for a primary. No node can have that name.
const waiting = ".waiting"

// Profiles move the timers of a cluster together.
const (
	ProfileFast    = "fast"
	ProfileInstant = "instant" // fast here; the gate alone knows a difference
	ProfileSteady  = "steady"
	ProfileWide    = "wide"
)

const (
	defaultMaxConn = 2000
	// otherFiles are for all that are no clients' sessions, nor a pooler's for them.
	otherFiles = 1000
)

// Server is a data node.
type Server struct {
	Name     string // also the name in its Patroni certificate
	Addr     netip.Addr
	Postgres uint16 // PostgreSQL's port
	Patroni  uint16 // the port of Patroni's REST API
}

// Ports are the ports that HAProxy listens on, and API, where it asks whether this
// node's pgha serves.
type Ports struct {
	ReadWrite uint16 // to the primary
	ReadOnly  uint16 // to a replica, to the primary when there is none
	Stats     uint16 // status page and /metrics: TLS, password
	Health    uint16 // /lb, /rw and others for load balancers, /live for a monitor: plain HTTP
	API       uint16
}

// Config is all that HAProxy's configuration depends on.
type Config struct {
	Servers []Server // all data nodes, this one included
	Self    string
	Ports   Ports
	// Bind is the address to listen on. When it is zero, that is every address:
	// of both families if this node's own is IPv6 or IPv6 is set, of IPv4 otherwise.
	Bind netip.Addr
	IPv6 bool // the kernel has it

	// Bundle is one PEM file with key, certificate and CA: the client certificate
	// of the health checks. HAProxy's user must be able to read it.
	Bundle string
	// StatsBundle is the server certificate of the status page; Bundle when empty.
	StatsBundle string
	CAFile      string

	// SocketPath is where HAProxy makes its runtime socket; its directory must be
	// HAProxy's user's.
	SocketPath string
	// StateFile keeps the servers' states over a reload, see Runtime.SaveState;
	// SocketPath with ".state" when empty.
	StateFile string

	StatsUser     string
	StatsPassword string

	// Pooler is the port on loopback by which a pooler reaches the primary, at
	// 127.0.0.1, and is reached itself, at 127.0.0.2; 0 when there is none.
	Pooler uint16
	// Pooled leads new read-write sessions to the pooler.
	Pooled bool
	// CancelSocket is the Unix socket that gets unencrypted cancel requests while Pooled is set; optional.
	CancelSocket string
	// Direct is a port that leads to the primary without the pooler; 0 for none.
	Direct uint16

	// Patient has new sessions wait for as long as a planned stop may take.
	Patient bool

	MaxConn int    // clients at a time, to the primary and to read each; 2000 when 0
	Profile string // ProfileFast when empty
	// User makes HAProxy, started as root, become that user. Leave it empty when
	// HAProxy is started as its user; no port of ours needs root.
	User string
}

// timers of a profile, in HAProxy's notation.
type timers struct {
	Connect, Check string
	// A new session tries a primary that does not answer again after Attempt, at
	// most Attempts times: longer than a failover takes.
	Attempt  time.Duration
	Attempts int
	// Inter is between two checks of a server by one HAProxy of two, and LostInter of
	// one that may not be the primary. Of more, each checks less often: no Patroni has more
	// to answer in a large cluster. Each check takes both a TLS handshake, and half of what
	// an idle node costs; it matters where this host's pgha is down.
	Inter, LostInter time.Duration
	FastInter        string
	Fall             int
	// A peer that is silent for KeepIdle is probed three times, 2s apart.
	KeepIdle string
}

// plannedStop is longer than any planned stop of PostgreSQL everywhere.
const plannedStop = 15 * time.Minute

func (c Config) timers() timers {
	t := c.profileTimers()
	if c.Patient {
		t.Attempts = int(plannedStop / t.Attempt)
	}
	return t
}

func (c Config) profileTimers() timers {
	every := func(d time.Duration) time.Duration { return d * time.Duration(max(2, len(c.Servers))) / 2 }
	switch c.Profile {
	case ProfileSteady:
		return timers{"1s", "4s", 250 * time.Millisecond, 60, every(2 * time.Second), every(4 * time.Second), "1s", 3, "10s"}
	case ProfileWide:
		return timers{"2s", "8s", time.Second, 30, every(3 * time.Second), every(6 * time.Second), "1s", 3, "20s"}
	default:
		return timers{"500ms", "2s", 100 * time.Millisecond, 100, every(2 * time.Second), every(2 * time.Second), "500ms", 2, "5s"}
	}
}

// patience is for how many seconds without a primary a load balancer is told that all
// is well: somewhat longer than new sessions wait for the next one.
func (t timers) patience() int {
	return int((t.Attempt * time.Duration(t.Attempts)).Seconds()) + 5
}

// AttemptOf is how long a new session, in a profile, waits for an answer of the
// primary before it tries whoever is the primary then.
func AttemptOf(profile string) time.Duration { return Config{Profile: profile}.timers().Attempt }

var (
	namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	// HAProxy's file has its own quoting; nothing that would need it gets in.
	pathPattern = regexp.MustCompile(`^/[A-Za-z0-9._/+@-]+$`)
)

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if len(c.Servers) == 0 {
		bad("there are no data nodes")
	}
	seen := map[string]bool{}
	for _, s := range c.Servers {
		switch {
		case !namePattern.MatchString(s.Name):
			bad("server name %q must be letters, digits, '-', '_' and '.'", s.Name)
		case seen[s.Name]:
			bad("server %q is named twice", s.Name)
		case !s.Addr.IsValid() || s.Addr.Zone() != "" || s.Postgres == 0 || s.Patroni == 0:
			bad("address %q and ports %d and %d of server %q are not all valid", s.Addr, s.Postgres, s.Patroni, s.Name)
		}
		seen[s.Name] = true
	}
	if !namePattern.MatchString(c.Self) {
		bad("own name %q must be letters, digits, '-', '_' and '.'", c.Self)
	}
	ports := []uint16{c.Ports.ReadWrite, c.Ports.ReadOnly, c.Ports.Stats, c.Ports.Health, c.Ports.API}
	slices.Sort(ports)
	if ports[0] == 0 || len(slices.Compact(ports)) != 5 {
		bad("the five ports must be set and different, not %+v", c.Ports)
	}
	if c.Pooler != 0 && slices.Contains(ports, c.Pooler) || c.Pooled && c.Pooler == 0 {
		bad("the pooler's port must be set and another than the five, not %d", c.Pooler)
	}
	if c.Direct != 0 && (slices.Contains(ports, c.Direct) || c.Direct == c.Pooler) {
		bad("the direct port %d must differ from the other ports", c.Direct)
	}
	if c.CancelSocket != "" && !pathPattern.MatchString(c.CancelSocket) {
		bad("path of the cancel socket must be absolute and plain, not %q", c.CancelSocket)
	}
	for _, p := range []struct{ what, path string }{
		{"certificate", c.Bundle}, {"status page's certificate", c.StatsBundle}, {"CA file", c.CAFile},
		{"runtime socket", c.SocketPath}, {"state file", c.StateFile},
	} {
		if !pathPattern.MatchString(p.path) {
			bad("path of the %s must be absolute and plain, not %q", p.what, p.path)
		}
	}
	if !namePattern.MatchString(c.StatsUser) || c.StatsPassword == "" {
		bad("user and password of the status page must be set, and the user a plain name")
	}
	if c.User != "" && !namePattern.MatchString(c.User) {
		bad("user %q is not a plain name", c.User)
	}
	switch c.Profile {
	case "", ProfileFast, ProfileInstant, ProfileSteady, ProfileWide:
	default:
		bad("profile %q is none of fast, instant, steady, wide", c.Profile)
	}
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	if c.StatsBundle == "" {
		c.StatsBundle = c.Bundle
	}
	if c.StateFile == "" {
		c.StateFile = c.SocketPath + ".state"
	}
	if c.MaxConn <= 0 {
		c.MaxConn = defaultMaxConn
	}
	// In a fixed order, so that the same roster renders the same file.
	c.Servers = slices.SortedFunc(slices.Values(c.Servers), func(a, b Server) int { return strings.Compare(a.Name, b.Name) })
	return c
}

// configTemplate is parsed once: a configuration is rendered in every round.
var configTemplate = sync.OnceValues(func() (*template.Template, error) {
	return template.New("haproxy.cfg.tmpl").Funcs(template.FuncMap{
		"hostport": func(a netip.Addr, port uint16) string {
			return netip.AddrPortFrom(a.Unmap(), port).String()
		},
	}).ParseFS(assets.Templates, "haproxy.cfg.tmpl")
})

// Render returns HAProxy's configuration file. It holds a hash of the status
// page's password: write it with mode 0600, owned by HAProxy's user.
func Render(c Config) ([]byte, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, fmt.Errorf("render HAProxy's configuration: %w", err)
	}
	t, loopback := c.timers(), netip.AddrFrom4([4]byte{127, 0, 0, 1})
	type backend struct {
		Name, Check string
		Role        string        // what Patroni must say of PostgreSQL besides, as a pattern
		Rise        int           // checks in a row that a server must pass to be up
		DownInter   time.Duration // between two checks of one that is down
		CutWhenDown bool
	}
	data := struct {
		Config
		T         timers
		StatsHash string
		Backends  []backend
		Waiting   string
		Live      string
		Hope      string
		Patience  int
		Files     int
		Loopback  netip.Addr
		Here      netip.Addr // where the health endpoint listens
		On        func(port uint16) string
	}{
		Config: c, On: c.bind, T: t, StatsHash: statusHash(c.StatsUser, c.StatsPassword), Waiting: waiting,
		Live: backendLive, Hope: backendHope, Patience: t.patience(), Files: 2*3*c.MaxConn + otherFiles, Loopback: loopback, Here: loopback,
		Backends: []backend{
			// A Patroni that is being restarted, or hangs, fails its checks while
			// PostgreSQL serves on: only Runtime.ShutdownSessions ends sessions to a
			// primary, when another has taken over. A primary that is demoted ends
			// them itself, and the keepalives find one that is gone.
			//
			// A primary that has just handed over says for a moment longer that it is
			// one. Whoever runs pgha knows better, and says so before it counts again.
			//
			// Its successor's Patroni says 200 as soon as it has the leader key, while
			// PostgreSQL there still serves readers and would refuse every write.
			{Name: BackendPrimary, Check: "/primary", Role: "primary|master|promoted", Rise: 3, DownInter: t.LostInter},
			{Name: BackendReadOnly, Check: "/replica", Rise: 1, DownInter: t.Inter, CutWhenDown: true},
		},
	}
	if c.Bind.IsValid() {
		data.Here = c.Bind
	}
	if c.Direct != 0 {
		data.Files += 2 * c.MaxConn
	}
	tmpl, err := configTemplate()
	if err != nil {
		return nil, fmt.Errorf("read the template of HAProxy's configuration: %w", err)
	}
	var out bytes.Buffer
	if err := tmpl.Execute(&out, data); err != nil {
		return nil, fmt.Errorf("render HAProxy's configuration: %w", err)
	}
	return out.Bytes(), nil
}

// HasDirectPort reports whether a rendered configuration has this direct port.
func HasDirectPort(config []byte, port uint16) bool {
	return bytes.Contains(config, fmt.Appendf(nil, "\nfrontend fe_direct_%d\n", port))
}

// bind returns the address part of a bind line.
func (c Config) bind(port uint16) string {
	if c.Bind.IsValid() {
		return netip.AddrPortFrom(c.Bind.Unmap(), port).String()
	}
	i := slices.IndexFunc(c.Servers, func(s Server) bool { return s.Name == c.Self })
	if i >= 0 && c.Servers[i].Addr.Is6() && !c.Servers[i].Addr.Is4In6() {
		return fmt.Sprintf("[::]:%d v4v6", port)
	}
	if c.IPv6 {
		return fmt.Sprintf(":%d,[::]:%[1]d v6only", port)
	}
	return fmt.Sprintf(":%d", port)
}
