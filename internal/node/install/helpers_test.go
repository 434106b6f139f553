package install

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// hashFiles returns the hash of every file below the node's paths.
func hashFiles(t *testing.T, p config.Paths) map[string]string {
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

// tempPaths returns a node's paths in a temporary directory.
func tempPaths(t testing.TB) config.Paths {
	t.Helper()
	dir := t.TempDir()
	p := config.Paths{Etc: dir + "/etc", Lib: dir + "/lib", Run: dir + "/run", Log: dir + "/log"}
	for _, d := range []string{p.Etc, p.Lib, p.Run, p.Log} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func testConfig(name string, role cluster.NodeRole) config.File {
	c := config.Default()
	c.Cluster, c.Name, c.Role, c.Address = "shop", name, role, netip.MustParseAddr("10.0.0.1")
	if role == cluster.RoleData {
		c.Postgres.BinDir = "/usr/lib/postgresql/15/bin"
	}
	return c
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
