package haproxy

import (
	"flag"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func sampleConfig() Config {
	return Config{
		Self: "db-1", Ports: Ports{ReadWrite: 5432, ReadOnly: 5433, Stats: 8404, Health: 8405, API: 8432},
		Servers: []Server{
			{Name: "db-2", Addr: netip.MustParseAddr("10.0.0.2"), Postgres: 5442, Patroni: 8008},
			{Name: "db-1", Addr: netip.MustParseAddr("10.0.0.1"), Postgres: 5442, Patroni: 8008},
		},
		Bundle: "/var/lib/pgha/haproxy/client.pem", StatsBundle: "/var/lib/pgha/haproxy/status.pem", CAFile: "/var/lib/pgha/haproxy/ca.pem",
		SocketPath: "/run/pgha/haproxy/haproxy.sock", StatsUser: "pgha", StatsPassword: "s3cret",
	}
}

func TestRenderGolden(t *testing.T) {
	ipv6 := sampleConfig()
	ipv6.Servers[0].Addr, ipv6.Servers[1].Addr = netip.MustParseAddr("fd00::2"), netip.MustParseAddr("fd00::1")
	ipv6.Profile, ipv6.MaxConn, ipv6.User = ProfileWide, 500, "haproxy"
	pooled := sampleConfig()
	pooled.Pooler, pooled.Pooled, pooled.IPv6 = 5443, true, true
	for file, c := range map[string]Config{"fast.cfg": sampleConfig(), "wide-ipv6.cfg": ipv6, "pooled.cfg": pooled} {
		t.Run(file, func(t *testing.T) {
			got, err := Render(c)
			must.Succeed(t, err)
			path := filepath.Join("testdata", file)
			if *update {
				must.Succeed(t, os.WriteFile(path, got, 0o644))
			}
			want, err := os.ReadFile(path)
			must.Succeed(t, err)
			if diff := cmp.Diff(string(want), string(got)); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}

func TestRenderRejectsInvalidConfig(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"no servers":        {func(c *Config) { c.Servers = nil }, "no data nodes"},
		"odd name":          {func(c *Config) { c.Servers[0].Name = "a b" }, `server name "a b"`},
		"two of a name":     {func(c *Config) { c.Servers[0].Name = "db-1" }, `"db-1" is listed twice`},
		"no address":        {func(c *Config) { c.Servers[0].Addr = netip.Addr{} }, `of server "db-2" are not all valid`},
		"no Patroni port":   {func(c *Config) { c.Servers[0].Patroni = 0 }, `of server "db-2" are not all valid`},
		"no own name":       {func(c *Config) { c.Self = "" }, "local node name"},
		"a port twice":      {func(c *Config) { c.Ports.Health = 5432 }, "five ports must be set and different"},
		"pooler's port":     {func(c *Config) { c.Pooler = 5432 }, "the pooler's port must be set and differ"},
		"pooler, no port":   {func(c *Config) { c.Pooled = true }, "the pooler's port must be set and differ"},
		"no port":           {func(c *Config) { c.Ports.Stats = 0 }, "five ports must be set and different"},
		"path with a space": {func(c *Config) { c.Bundle = "/a b" }, "path of the certificate"},
		"relative path":     {func(c *Config) { c.CAFile = "ca.pem" }, "path of the CA file"},
		"a line in a path":  {func(c *Config) { c.SocketPath = "/a\nuser root" }, "path of the runtime socket"},
		"no password":       {func(c *Config) { c.StatsPassword = "" }, "password of the status page"},
		"odd stats user":    {func(c *Config) { c.StatsUser = "a b" }, "password of the status page"},
		"odd user":          {func(c *Config) { c.User = "a b" }, `user "a b"`},
		"profile":           {func(c *Config) { c.Profile = "brisk" }, `profile "brisk" is not one of`},
	} {
		t.Run(name, func(t *testing.T) {
			c := sampleConfig()
			tc.change(&c)
			out, err := Render(c)
			if err == nil || !strings.Contains(err.Error(), tc.want) || out != nil {
				t.Errorf("error %v, want one with %q and no output", err, tc.want)
			}
		})
	}
}

// TestSHA512Crypt uses test vectors from openssl passwd -6.
func TestSHA512Crypt(t *testing.T) {
	for _, tc := range []struct{ password, salt, want string }{
		{"Hello world!", "saltstring", "$6$saltstring$svn8UoSVapNtMuq1ukKS4tPQd8iKwSMHWjl/O817G3uBnIFNjnQJuesI68u4OTLiBFdcbYEdFCoEOfaS35inz1"},
		{"secretpw", "abcdEFGH12./34xy", "$6$abcdEFGH12./34xy$iyfk7GlZ1qP1ycxTtLHUhHaJjgC6rTkVoWAu9Rzv86jBBEXhLlfmZuHfI3bmkfaI/EMjWQfTUfz3C03dwc0L8."},
	} {
		if got := sha512Crypt(tc.password, tc.salt); got != tc.want {
			t.Errorf("%q with %q:\n got %s\nwant %s", tc.password, tc.salt, got, tc.want)
		}
	}
	a, b := statsPasswordHash("u", "p"), statsPasswordHash("u", "q")
	if a != statsPasswordHash("u", "p") || a == b || strings.Split(a, "$")[2] == strings.Split(b, "$")[2] {
		t.Errorf("hashes %s and %s", a, b)
	}
}

func TestRenderWithSites(t *testing.T) {
	c := sampleConfig()
	c.Servers[0].OtherSite, c.HostEvents = true, true
	for _, tc := range []struct {
		distant       bool
		backend, text string
		want          bool
	}{
		{false, BackendPrimary, "server db-2", true},
		{false, "relay_patroni_db-2", "timeout connect 2s", true},
		{false, "relay_patroni_db-1", "timeout connect 2s", false},
		{false, BackendReadOnly, "server db-1", true},
		{false, BackendReadOnly, "server db-2", false},
		{false, "be_lb_peers", "server db-2", false},
		{false, BackendReadWrite, "timeout connect 100ms", true},
		{true, BackendReadWrite, "timeout connect 600ms", true},
	} {
		c.DistantPrimary = tc.distant
		text, err := Render(c)
		must.Succeed(t, err)
		_, section, _ := strings.Cut(string(text), "\nbackend "+tc.backend+"\n")
		if section, _, _ = strings.Cut(section, "\n\n"); strings.Contains(section, tc.text) != tc.want {
			t.Errorf("%+v:\n%s", tc, section)
		}
	}
}

// A repeated SYN could reach the old primary after it has become a replica.
func TestAttemptEndsBeforeSYNIsRepeated(t *testing.T) {
	const synTimeout, lateTimer = time.Second, 400 * time.Millisecond
	for _, profile := range []string{ProfileFast, ProfileInstant, ProfileSteady, ProfileWide} {
		for _, distant := range []bool{false, true} {
			if d := (Config{Profile: profile, DistantPrimary: distant}).AttemptTimeout(); d+lateTimer > synTimeout {
				t.Errorf("an attempt takes %s in the profile %s (distant primary: %t)", d, profile, distant)
			}
		}
	}
}
