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

// Backend and frontend names.
const (
	BackendReadWrite = "be_rw" // sessions to the primary
	BackendReadOnly  = "be_ro" // sessions to the replicas
	// BackendPrimary tracks which server is the primary. It carries no sessions.
	BackendPrimary = "be_primary"

	FrontendReadWrite = "fe_rw"
	FrontendReadOnly  = "fe_ro"
)

// Backends that only the health endpoint uses.
const (
	backendLive  = "be_live" // checks this node's pgha
	backendGrace = "be_hope" // checks HAProxy itself; see graceSeconds
)

// placeholderServer holds the sessions that wait for a primary. Its name is not a valid node name.
const placeholderServer = ".waiting"

// A profile sets all timers of a cluster together.
const (
	ProfileFast    = "fast"
	ProfileInstant = "instant" // differs from fast only in the gate
	ProfileSteady  = "steady"
	ProfileWide    = "wide"
)

const (
	defaultMaxConn = 2000
	// reservedFDs is the file descriptor budget on top of client and pooler sessions.
	reservedFDs = 1000
)

// Server is a data node.
type Server struct {
	Name     string // also the name in its Patroni certificate
	Addr     netip.Addr
	Postgres uint16 // PostgreSQL's port
	Patroni  uint16 // the port of Patroni's REST API
	Health   uint16 // port of /lb; needed with Config.HostEvents
	// OtherSite is set outside the local node's site. Such a server gets sessions only while it is the primary.
	OtherSite bool
}

// Ports holds HAProxy's listen ports and the API port, on which it checks this node's pgha.
type Ports struct {
	ReadWrite uint16 // to the primary
	ReadOnly  uint16 // to a replica, or to the primary if there is none
	Stats     uint16 // status page and /metrics: TLS, password
	Health    uint16 // /lb, /rw and others for load balancers, /live for a monitor: plain HTTP
	API       uint16
}

// Config is the input of [Render].
type Config struct {
	Servers []Server // all data nodes, this one included
	Self    string
	Ports   Ports
	// Bind is the listen address. Zero means all IPv4 addresses, and also all IPv6 addresses if IPv6 is set or this node's
	// address is IPv6.
	Bind netip.Addr
	IPv6 bool // the kernel supports IPv6

	// Bundle is one PEM file with key, certificate and CA: the client certificate
	// of the health checks. HAProxy's user must be able to read it.
	Bundle string
	// StatsBundle is the server certificate of the status page; Bundle when empty.
	StatsBundle string
	CAFile      string

	// SocketPath is the runtime socket. HAProxy's user must own its directory.
	SocketPath string
	// StateFile preserves server states across a reload; see Runtime.SaveState. The default is SocketPath + ".state".
	StateFile string

	StatsUser     string
	StatsPassword string

	// Pooler is the pooler's loopback port, or 0 without a pooler. The pooler listens on 127.0.0.2 and reaches the primary
	// through 127.0.0.1.
	Pooler uint16
	// Pooled routes new read-write sessions to the pooler.
	Pooled bool
	// CancelSocket is the Unix socket that gets unencrypted cancel requests while Pooled is set; optional.
	CancelSocket string
	// Direct is a port to the primary that bypasses the pooler; 0 for none.
	Direct uint16

	// Patient makes new sessions wait as long as a planned stop may take.
	Patient bool
	// DistantPrimary gives connection attempts the time to reach another site.
	DistantPrimary bool

	MaxConn int    // client limit for read-write and for read-only; default 2000
	Profile string // ProfileFast when empty
	// User is the user that HAProxy switches to when started as root. Leave it empty if HAProxy starts as its own user; none of
	// the ports needs root.
	User string
	// HostEvents enables [Runtime.LeavePool].
	HostEvents bool
}

// timers holds the timeouts and intervals of a profile, in HAProxy's notation.
type timers struct {
	Connect, Check string
	// A new session retries an unresponsive primary after Attempt, at most Attempts times. The total is longer than a failover.
	// An attempt must end well before Linux repeats its SYN after 1 s: by then the old primary may accept it as a replica.
	Attempt  time.Duration
	Attempts int
	// Inter is the check interval, and LostInter the interval for a server that may not be the primary. Both grow with more than
	// two data nodes, so the load on each Patroni stays constant. The checks of the primary matter while this host's pgha is down.
	Inter, LostInter time.Duration
	FastInter        string
	Fall             int
	// A peer that is silent for KeepIdle is probed three times, 2s apart.
	KeepIdle time.Duration
}

// plannedStopTimeout exceeds any planned cluster-wide stop of PostgreSQL.
const plannedStopTimeout = 15 * time.Minute

func (c Config) timers() timers {
	t := c.profileTimers()
	wide := Config{Profile: ProfileWide}.profileTimers()
	if c.DistantPrimary {
		t.Attempt, t.Attempts = wide.Attempt, wide.Attempts
	}
	if c.Patient {
		t.Attempts = int(plannedStopTimeout / t.Attempt)
	}
	return t
}

func (c Config) profileTimers() timers {
	scaled := func(d time.Duration) time.Duration { return d * time.Duration(max(2, len(c.Servers))) / 2 }
	switch c.Profile {
	case ProfileSteady:
		return timers{"1s", "4s", 250 * time.Millisecond, 60, scaled(2 * time.Second), scaled(4 * time.Second), "1s", 3, 10 * time.Second}
	case ProfileWide:
		return timers{"2s", "8s", 600 * time.Millisecond, 50, scaled(3 * time.Second), scaled(6 * time.Second), "1s", 3, 20 * time.Second}
	default:
		return timers{"500ms", "2s", 100 * time.Millisecond, 100, scaled(2 * time.Second), scaled(2 * time.Second), "500ms", 2,
			5 * time.Second}
	}
}

// graceSeconds returns how long the node still reports healthy to a load balancer without a primary: slightly longer than new
// sessions wait for a primary.
func (t timers) graceSeconds() int {
	return int((t.Attempt * time.Duration(t.Attempts)).Seconds()) + 5
}

// KeepIdle returns how long a peer may be silent before it gets TCP keepalives.
func KeepIdle(profile string) time.Duration { return Config{Profile: profile}.profileTimers().KeepIdle }

// AttemptTimeout returns how long a new session waits for the primary to respond before it is retried on the then current primary.
func (c Config) AttemptTimeout() time.Duration { return c.timers().Attempt }

var (
	namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	// pathPattern rejects characters that would need quoting in HAProxy's file.
	pathPattern = regexp.MustCompile(`^/[A-Za-z0-9._/+@-]+$`)
)

func (c Config) validate() error {
	var errs []error
	addErr := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if len(c.Servers) == 0 {
		addErr("there are no data nodes")
	}
	seen := map[string]bool{}
	for _, s := range c.Servers {
		switch {
		case !namePattern.MatchString(s.Name):
			addErr("server name %q must be letters, digits, '-', '_' and '.'", s.Name)
		case seen[s.Name]:
			addErr("server %q is listed twice", s.Name)
		case !s.Addr.IsValid() || s.Addr.Zone() != "" || s.Postgres == 0 || s.Patroni == 0:
			addErr("address %q and ports %d and %d of server %q are not all valid", s.Addr, s.Postgres, s.Patroni, s.Name)
		}
		seen[s.Name] = true
	}
	if !namePattern.MatchString(c.Self) {
		addErr("local node name %q must be letters, digits, '-', '_' and '.'", c.Self)
	}
	ports := []uint16{c.Ports.ReadWrite, c.Ports.ReadOnly, c.Ports.Stats, c.Ports.Health, c.Ports.API}
	slices.Sort(ports)
	if ports[0] == 0 || len(slices.Compact(ports)) != 5 {
		addErr("the five ports must be set and different, not %+v", c.Ports)
	}
	if c.Pooler != 0 && slices.Contains(ports, c.Pooler) || c.Pooled && c.Pooler == 0 {
		addErr("the pooler's port must be set and differ from the other ports, not %d", c.Pooler)
	}
	if c.Direct != 0 && (slices.Contains(ports, c.Direct) || c.Direct == c.Pooler) {
		addErr("the direct port %d must differ from the other ports", c.Direct)
	}
	if c.CancelSocket != "" && !pathPattern.MatchString(c.CancelSocket) {
		addErr("path of the cancel socket must be absolute and without special characters, not %q", c.CancelSocket)
	}
	for _, p := range []struct{ label, path string }{
		{"certificate", c.Bundle}, {"status page's certificate", c.StatsBundle}, {"CA file", c.CAFile},
		{"runtime socket", c.SocketPath}, {"state file", c.StateFile},
	} {
		if !pathPattern.MatchString(p.path) {
			addErr("path of the %s must be absolute and without special characters, not %q", p.label, p.path)
		}
	}
	if !namePattern.MatchString(c.StatsUser) || c.StatsPassword == "" {
		addErr("user and password of the status page must be set, and the user name must not contain special characters")
	}
	if c.User != "" && !namePattern.MatchString(c.User) {
		addErr("user %q contains special characters", c.User)
	}
	switch c.Profile {
	case "", ProfileFast, ProfileInstant, ProfileSteady, ProfileWide:
	default:
		addErr("profile %q is not one of fast, instant, steady, wide", c.Profile)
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
	// Sort, so that the same member list renders the same file.
	c.Servers = slices.SortedFunc(slices.Values(c.Servers), func(a, b Server) int { return strings.Compare(a.Name, b.Name) })
	return c
}

// configTemplate is parsed once, because every reconcile pass renders it.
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
		Role        string        // pattern that the role in Patroni's response must match
		Rise        int           // consecutive successful checks until a server is up
		DownInter   time.Duration // check interval while a server is down
		CutWhenDown bool
		Servers     []Server
	}
	local := slices.DeleteFunc(slices.Clone(c.Servers), func(s Server) bool { return s.OtherSite })
	data := struct {
		Config
		T           timers
		StatsHash   string
		Backends    []backend
		CheckSocket string
		RoleTTL     time.Duration
		MarkTTL     time.Duration
		Waiting     string
		Live        string
		Hope        string
		Patience    int
		Files       int
		Loopback    netip.Addr
		Here        netip.Addr // address of the health endpoint
		On          func(port uint16) string
	}{
		Config: c, On: c.bind, T: t, StatsHash: statsPasswordHash(c.StatsUser, c.StatsPassword), Waiting: placeholderServer,
		Live: backendLive, Hope: backendGrace, Patience: t.graceSeconds(), CheckSocket: c.SocketPath + ".check", RoleTTL: RoleTTL,
		Files: 2*3*c.MaxConn + reservedFDs, Loopback: loopback, Here: loopback, MarkTTL: UnreachableTTL,
		Backends: []backend{
			// No CutWhenDown: a restarting or hung Patroni fails its checks while PostgreSQL keeps serving. Only
			// Runtime.ShutdownSessions closes sessions to a primary, after another node has taken over. A demoted primary closes
			// them itself, and keepalives detect a dead host.
			//
			// Rise: just after a switchover the old primary briefly still reports as primary. pgha marks it down before enough
			// checks have passed.
			//
			// Role: the new primary's Patroni returns 200 as soon as it holds the leader key, while its PostgreSQL is still read-only.
			{Name: BackendPrimary, Check: "/primary", Role: "primary|master|promoted", Rise: 3, DownInter: t.LostInter, Servers: c.Servers},
			{Name: BackendReadOnly, Check: "/replica", Rise: 1, DownInter: t.Inter, CutWhenDown: true, Servers: local},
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
