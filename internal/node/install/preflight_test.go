package install

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestCheckFresh(t *testing.T) {
	state := func(phase config.Phase, bootstrap bool) func(*testing.T, config.Paths) {
		return func(t *testing.T, p config.Paths) {
			s := config.State{ClusterID: "c0ffee", ClusterName: "shop", Node: "n1", Phase: phase, IsBootstrapNode: bootstrap}
			if err := s.Save(p); err != nil {
				t.Fatal(err)
			}
		}
	}
	file := func(path func(config.Paths) string) func(*testing.T, config.Paths) {
		return func(t *testing.T, p config.Paths) { writeFile(t, path(p), "x") }
	}
	for _, tc := range []struct {
		name        string
		setup       func(*testing.T, config.Paths)
		init        bool // init rather than join
		interrupted bool
		wantErr     string // substring; "" for no error
	}{
		{"a fresh host", func(*testing.T, config.Paths) {}, true, false, ""},
		{"a node", state(config.PhaseReady, true), true, false, `already node "n1" of cluster "shop" (c0ffee): see pgha status`},
		{"a node that joins", state(config.PhaseReady, false), false, false, "already node"},
		{"init again", state(config.PhasePreparing, true), true, true, ""},
		{"join again", state(config.PhasePreparing, false), false, true, ""},
		{"join after half an init", state(config.PhasePreparing, true), false, false, "pgha init was interrupted"},
		{"init after half a join", state(config.PhasePreparing, false), true, false, "pgha join was interrupted"},
		{"etcd data", file(func(p config.Paths) string { return p.Etcd() + "/member" }), true, false, "etcd data of a node"},
		{"certificates", file(func(p config.Paths) string { return p.PKI() + "/ca.crt" }), true, false, "certificates of a node"},
		{"configuration", file(config.Paths.Config), true, false, "move it away first"},
		{"a damaged state", file(config.Paths.State), true, false, "state.json"},
		{"what a reset has left", file(func(p config.Paths) string { return p.Aside(time.Now()) + "/pki/ca.crt" }), true, false, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := tempPaths(t)
			tc.setup(t, p)
			before := hashFiles(t, p)
			interrupted, err := CheckFresh(p, tc.init)
			if (interrupted != nil) != tc.interrupted {
				t.Errorf("again is %v", interrupted)
			}
			if (tc.wantErr == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("error %v, want %q", err, tc.wantErr)
			}
			if diff := cmp.Diff(before, hashFiles(t, p)); diff != "" {
				t.Errorf("files were changed:\n%s", diff)
			}
		})
	}
}

func TestCheckAddress(t *testing.T) {
	c := testConfig("n1", cluster.RoleWitness)
	if err := CheckAddress(c); err == nil || !strings.Contains(err.Error(), "10.0.0.1 is not on this host") ||
		!strings.Contains(err.Error(), "--address") {
		t.Errorf("a foreign address: %v", err)
	}
	c.Address = netip.MustParseAddr("127.0.0.1")
	if err := CheckAddress(c); err != nil {
		t.Error(err)
	}
}

func TestCheckPorts(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := netip.MustParseAddrPort(l.Addr().String()).Port()
	c := testConfig("n1", cluster.RoleData)
	c.Ports = cluster.Ports{Postgres: port, API: port}
	err = CheckPorts(c)
	want := fmt.Sprintf("port %d (postgres) is taken by install.test (pid %d), port %d (api)", port, os.Getpid(), port)
	if err == nil || !strings.HasPrefix(err.Error(), want) || !strings.Contains(err.Error(), "--port NAME=N") {
		t.Errorf("error %v, want %q", err, want)
	}
	// A witness does not use PostgreSQL's port.
	c.Role = cluster.RoleWitness
	if err := CheckPorts(c); err == nil || strings.Contains(err.Error(), "postgres") {
		t.Errorf("a witness: %v", err)
	}
}

func TestPortConflicts(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := testConfig("n1", cluster.RoleData)
	c.Ports = cluster.Ports{ReadOnly: netip.MustParseAddrPort(l.Addr().String()).Port()}
	want := fmt.Sprintf("port %d is taken by install.test (pid %d), and haproxy cannot start without it", c.Ports.ReadOnly, os.Getpid())
	want = regexp.QuoteMeta(want)
	want = strings.Replace(want, ", and", `( of \S+)?, and`, 1) // the test may run in a service
	got := PortConflicts(c.Ports.Of("haproxy"), "haproxy", 0)
	if len(got) != 1 || !regexp.MustCompile(want).MatchString(got[0].Message) || got[0].Command == "" {
		t.Errorf("got %+v, want %s", got, want)
	}
	if got := PortConflicts(c.Ports.Of("haproxy"), "haproxy", os.Getpid()); got != nil {
		t.Errorf("the program's own port: %v", got)
	}
	if got := PortConflicts(c.Ports.Of("patroni"), "patroni", 0); got != nil {
		t.Errorf("Patroni's port is free, and %v", got)
	}
}

func TestCheckDataDir(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, dir + "/none"} {
		if err := CheckDataDir(path); err != nil {
			t.Error(err)
		}
	}
	writeFile(t, dir+"/PG_VERSION", "15\n")
	err := CheckDataDir(dir)
	if err == nil || !strings.Contains(err.Error(), "is not empty") || !strings.Contains(err.Error(), "--adopt "+dir) {
		t.Errorf("a directory with files: %v", err)
	}
	if err := CheckDataDir(dir + "/PG_VERSION"); err == nil {
		t.Error("a file was taken for a directory")
	}
}

func TestCheckAdoptable(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/file", "")
	for _, path := range []string{dir, dir + "/none"} {
		if _, err := CheckAdoptable(path); err == nil || !strings.Contains(err.Error(), "not a PostgreSQL data directory") {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, err := CheckAdoptable(dir + "/file"); err == nil {
		t.Error("a file was taken for a data directory")
	}
}

func TestChoosePostgresVersion(t *testing.T) {
	found := func(majors ...int) (pgs []host.PG) {
		for _, m := range majors {
			pgs = append(pgs, host.PG{Major: m})
		}
		return pgs
	}
	for _, tc := range []struct {
		name    string
		found   []host.PG
		major   int // requested version
		want    int
		wantErr string
	}{
		{"the newest", found(17, 15), 0, 17, ""},
		{"the cluster's", found(17, 15), 15, 15, ""},
		{"the newest that can be run", found(99, 17, 15), 0, 17, ""},
		{"none", nil, 0, 0, "no PostgreSQL is installed"},
		{"none that is new enough", found(13, 12), 0, 0, "PostgreSQL 12 is not supported: install 14 to"},
		{"not the cluster's", found(17), 15, 0, "install postgresql-15"},
		{"one to adopt that is too old", found(17, 13), 13, 0, "PostgreSQL 13 is not supported"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			pg, err := choosePostgres(tc.found, tc.major)
			if pg.Major != tc.want || (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("PostgreSQL %d, %v", pg.Major, err)
			}
		})
	}
}
