package config

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
)

// validConfig is a complete file that test cases append to.
const validConfig = "cluster: shop\nname: n1\nrole: data\naddress: 10.0.0.1\n"

func TestConfigValid(t *testing.T) {
	base := Default()
	base.Cluster, base.Name, base.Address = "shop", "n1", netip.MustParseAddr("10.0.0.1")
	for _, tc := range []struct {
		name, text string
		change     func(*File)
	}{
		{"what is not written has its default", validConfig, func(*File) {}},
		{"a default cluster and role", "name: n1\naddress: 10.0.0.1\n", func(c *File) { c.Cluster = "main" }},
		{"one port; the others keep their defaults", validConfig + "ports:\n  postgres: 6543\n", func(c *File) { c.Ports.Postgres = 6543 }},
		{"ports change places", validConfig + "ports: {read_write: 5433, read_only: 5432}\n",
			func(c *File) { c.Ports.ReadWrite, c.Ports.ReadOnly = 5433, 5432 }},
		{"an empty section", validConfig + "ports:\nlog: {}\n", func(*File) {}},
		{"everything", validConfig + "postgres:\n  data_dir: /data\n  bin_dir: /bin\n  memory: 4GB\nfirewall:\n  mode: 'off'\nlog:\n  level: debug\n", func(c *File) {
			c.Postgres = Postgres{DataDir: "/data", BinDir: "/bin", Memory: "4GB"}
			c.Firewall.Mode, c.Log.Level = FirewallOff, "debug"
		}},
		{"a witness with IPv6", "# mine\nname: w\nrole: witness\naddress: 2001:db8::1\n", func(c *File) {
			c.Cluster, c.Name, c.Role, c.Address = "main", "w", cluster.RoleWitness, netip.MustParseAddr("2001:db8::1")
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			want := base
			tc.change(&want)
			got, err := Parse("pgha.yml", []byte(tc.text))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, got, cmpAddrs); diff != "" {
				t.Errorf("configuration (-want +got):\n%s", diff)
			}
		})
	}
}

func TestConfigErrors(t *testing.T) {
	const path = "/etc/pgha/pgha.yml"
	for _, tc := range []struct {
		name, text   string
		line         int // 0: the message names no line
		key, wantMsg string
	}{
		{"empty file", "", 1, "name", `node name "" is not allowed`},
		{"only a comment", "# nothing\n", 1, "name", "not allowed"},
		{"no address", "name: n1\n", 1, "address", "the value is missing: specify the address"},
		{"empty address", "name: n1\naddress: ''\n", 2, "address", "the value is missing"},
		{"unknown key", validConfig + "postgress:\n  memory: 4GB\n", 5, "postgress", "there is no such key"},
		{"unknown key in a section", validConfig + "postgres:\n\n  # more\n  memroy: 4GB\n", 8, "postgres.memroy", "there is no such key"},
		{"unknown dotted key", validConfig + "postgres.memroy: 4GB\n", 5, "postgres.memroy", "there is no such key"},
		{"bad value of a dotted key", validConfig + "postgres.memory: much\n", 5, "postgres.memory", "such as 512MB"},
		{"dotted and nested", validConfig + "log: {level: warn}\nlog.level: info\n", 6, "log.level", "duplicate key"},
		{"a key twice", validConfig + "name: n2\n", 5, "name", "already defined"},
		{"text for a port", validConfig + "ports:\n  postgres: many\n", 6, "ports.postgres",
			"the value has type string: it must be a number from 1 to 65535"},
		{"a list for a name", "name: [n1]\naddress: 10.0.0.1\n", 1, "name", "text"},
		{"a section for a name", validConfig + "log:\n  level:\n    a: b\n", 7, "log.level.a", "text"},
		{"a number for a section", validConfig + "ports: 5\n", 5, "ports", "where mapping is expected"},
		{"port too large", validConfig + "ports:\n  api: 70000\n", 6, "ports.api",
			"70000 is out of range: it must be a number from 1 to 65535"},
		{"port below zero", validConfig + "ports:\n  api: -1\n", 6, "ports.api", "-1 is out of range"},
		{"port zero", validConfig + "ports:\n  api: 0\n", 6, "ports.api", "0 is out of range"},
		{"two ports the same", validConfig + "ports:\n  stats: 7000\n  health: 7000\n", 7, "ports.health",
			"7000 is the port of both stats and health"},
		{"a port as another's default", validConfig + "ports:\n  postgres: 5432\n", 6, "ports.postgres",
			"5432 is the port of both postgres and read_write"},
		{"address is a word", "name: n1\naddress: here\n", 2, "address", "not an IP address"},
		{"address is a number", "name: n1\naddress: 10\n", 2, "address", "not an IP address"},
		{"address is a list", "name: n1\naddress: [10.0.0.1]\n", 2, "address", "not an IP address"},
		{"address is loopback", "name: n1\naddress: 127.0.0.1\n", 2, "address", "not an address that other nodes can reach"},
		{"address is everywhere", "name: n1\naddress: 0.0.0.0\n", 2, "address", "other nodes can reach"},
		{"address is a group's", "name: n1\naddress: 224.0.0.1\n", 2, "address", "other nodes can reach"},
		{"address has a zone", "name: n1\naddress: fe80::1%eth0\n", 2, "address", "other nodes can reach"},
		{"address is IPv4 in IPv6", "name: n1\naddress: '::ffff:10.0.0.1'\n", 2, "address", "other nodes can reach"},
		{"name with a capital", "name: N1\naddress: 10.0.0.1\n", 1, "name", "a-z, 0-9 and _"},
		{"reserved name", "address: 10.0.0.1\nname: patroni\n", 2, "name", "reserved"},
		{"cluster's name", "cluster: my shop\nname: n1\naddress: 10.0.0.1\n", 1, "cluster", "not allowed"},
		{"role", "name: n1\naddress: 10.0.0.1\nrole: boss\n", 3, "role", `"boss" is not a role: use data or witness`},
		{"firewall mode", validConfig + "firewall:\n  mode: maybe\n", 6, "firewall.mode", "use off"},
		{"log level", validConfig + "log:\n  level: loud\n", 6, "log.level", "use debug, info, warn or error"},
		{"memory is no size", validConfig + "postgres:\n  memory: much\n", 6, "postgres.memory", "such as 512MB"},
		{"log size is no size", validConfig + "postgres.log_size: much\n", 5, "postgres.log_size", "such as 512MB"},
		{"log size is too small", validConfig + "postgres.log_size: 1MB\n", 5, "postgres.log_size", "at least 10MB"},
		{"memory is too small", validConfig + "postgres:\n  memory: 64MB\n", 6, "postgres.memory", "out of range"},
		{"a variable of pgha's", validConfig + "postgres:\n  environment:\n    TZ: UTC\n    PGHA_SOCKET: /x\n",
			7, "postgres.environment", "PGHA_SOCKET is set by pgha"},
		{"variables as a list", validConfig + "postgres:\n  environment: [TZ=UTC]\n",
			6, "postgres.environment", "where mapping is expected"},
		{"relative data directory", validConfig + "postgres:\n  data_dir: data\n", 6, "postgres.data_dir", "absolute"},
		{"relative programs", validConfig + "postgres: {bin_dir: bin}\n", 5, "postgres.bin_dir", "absolute"},
		{"broken YAML", "name: [n1\n", 1, "name", "']' not found"},
		{"a tab", "name: n1\n\taddress: x\n", 2, "name.address", "cannot start any token"},
		{"no keys at all", "just text\n", 1, "just text", "where mapping is expected"},
		{"two documents", validConfig + "---\nname: n2\n", 0, "", "more than one YAML document"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, err := Parse(path, []byte(tc.text))
			if err == nil {
				t.Fatalf("no error: %+v", c)
			}
			want := path + ": "
			if tc.line > 0 {
				want = fmt.Sprintf("%s:%d: key %q: ", path, tc.line, tc.key)
			}
			if !strings.HasPrefix(err.Error(), want) {
				t.Errorf("error %q does not begin with %q", err, want)
			}
			if !strings.Contains(err.Error(), tc.wantMsg) {
				t.Errorf("error %q does not say %q", err, tc.wantMsg)
			}
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("the error has several lines: %q", err)
			}
		})
	}
}

func TestConfigRoundTrip(t *testing.T) {
	want := Default()
	want.Name, want.Address = "n1", netip.MustParseAddr("10.0.0.1")
	want.Postgres = Postgres{DataDir: "/data", BinDir: "/usr/lib/postgresql/15/bin", Memory: "512MB"}
	path := filepath.Join(t.TempDir(), "pgha.yml")
	if err := want.Save(path); err != nil {
		t.Fatal(err)
	}
	got, err := Load(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmpAddrs); diff != "" {
		t.Errorf("read back (-want +got):\n%s", diff)
	}
}

func TestLoadConfigMissing(t *testing.T) {
	_, err := Load(filepath.Join(t.TempDir(), "pgha.yml"))
	if err == nil || !strings.Contains(err.Error(), "pgha.yml does not exist") {
		t.Errorf("error %v does not name the missing file", err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "pgha.yml"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(filepath.Join(dir, "pgha.yml")); err == nil {
		t.Error("a directory was read as a configuration")
	}
}

func TestSetPort(t *testing.T) {
	for _, tc := range []struct {
		in   []string
		want string // substring of the SetPort or Validate error; "" for none
	}{
		{[]string{"postgres=6000"}, ""},
		{[]string{"read_write=5433", "read_only=5432"}, ""},
		{[]string{"postgres=5432"}, "both postgres and read_write"},
		{[]string{"postgres"}, "NAME=N"},
		{[]string{"postgres="}, "NAME=N"},
		{[]string{"postgres=0"}, "1 to 65535"},
		{[]string{"postgres=65536"}, "1 to 65535"},
		{[]string{"postgres=-5"}, "1 to 65535"},
		{[]string{"postgres=x"}, "1 to 65535"},
		{[]string{"5432=postgres"}, "NAME=N"},
		{[]string{"pg=6000"}, `no port "pg": use one of postgres, read_write, read_only, patroni, etcd_client, etcd_peer, stats, health, api`},
	} {
		t.Run(strings.Join(tc.in, " "), func(t *testing.T) {
			c := Default()
			c.Name, c.Address = "n1", netip.MustParseAddr("10.0.0.1")
			var err error
			for _, s := range tc.in {
				if err == nil {
					err = c.SetPort(s)
				}
			}
			if err == nil {
				err = c.Validate()
			}
			if (tc.want == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want %q", err, tc.want)
			}
		})
	}
}

func TestMajorFromBinDir(t *testing.T) {
	for in, want := range map[string]int{"/usr/lib/postgresql/15/bin": 15, "/opt/pg/bin": 0, "": 0} {
		if got := MajorFromBinDir(in); got != want {
			t.Errorf("majorOf(%q) = %d, want %d", in, got, want)
		}
	}
}
