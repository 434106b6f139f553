package daemon

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

func testConfig(name string, role cluster.NodeRole) config.File {
	c := config.Default()
	c.Cluster, c.Name, c.Role, c.Address = "shop", name, role, netip.MustParseAddr("10.0.0.1")
	if role == cluster.RoleData {
		c.Postgres.BinDir = "/usr/lib/postgresql/15/bin"
	}
	return c
}

var testSettings = cluster.Settings{Profile: "fast", ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}}

// fileHashes returns the SHA-256 of every file under p, by path.
func fileHashes(t *testing.T, p config.Paths) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, root := range []string{p.Etc, p.Lib, p.Run, p.Log} {
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(path)
			out[path] = fmt.Sprintf("%x", sha256.Sum256(data))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out
}

func TestPrepareInitRefuses(t *testing.T) {
	for _, tc := range []struct {
		name     string
		settings cluster.Settings
		sans     []string
		want     string
	}{
		{"a profile", cluster.Settings{Profile: "hasty"}, nil, `profile "hasty"`},
		{"a load balancer's name", testSettings, []string{"not a name"}, "neither a host name"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := tempPaths(t)
			_, err := install.PrepareInit(t.Context(), p, testConfig("n1", cluster.RoleData), tc.settings, tc.sans, nil)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want %q", err, tc.want)
			}
			if got := fileHashes(t, p); len(got) > 0 {
				t.Errorf("it left %v", got)
			}
		})
	}
}

func TestJoiningUndo(t *testing.T) {
	p := tempPaths(t)
	j := install.NewJoiner(p, testConfig("n2", cluster.RoleWitness), cluster.Token{ClusterID: "c"}, nil)
	if _, err := j.Request(); err != nil {
		t.Fatal(err)
	}
	if err := j.Undo(); err != nil {
		t.Fatal(err)
	}
	if got := fileHashes(t, p); len(got) > 0 {
		t.Errorf("it left %v", got)
	}
}
