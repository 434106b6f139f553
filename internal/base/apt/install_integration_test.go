//go:build integration || full

package apt

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingPackages(t *testing.T) {
	if got := MissingPackages(RoleWitness); got != nil {
		t.Errorf("a witness misses %v", got)
	}
	// PostgreSQL, Patroni, its etcd client and HAProxy are installed here.
	if got := MissingPackages(RoleData); got != nil {
		t.Errorf("a data node misses %v", got)
	}
}

func TestHasEtcdClient(t *testing.T) {
	patroni, err := exec.LookPath("patroni")
	if err != nil {
		t.Fatal(err)
	}
	if !hasEtcdClient(patroni) {
		t.Error("the installed Patroni does not")
	}
	dir := t.TempDir()
	if out, err := exec.Command("/usr/bin/python3", "-m", "venv", "--without-pip", dir+"/empty-venv").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for name, tc := range map[string]struct {
		content string
		want    bool
	}{
		"without": {"#!" + dir + "/empty-venv/bin/python\nimport patroni\n", false},
		"gone":    {"#!/no/such/python\n", false},
		"empty":   {"", false},
		"binary":  {"\x7fELF...\n", true},
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(tc.content), 0o755); err != nil {
			t.Fatal(err)
		}
		if got := hasEtcdClient(path); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestDropIn reads the file with the tool that Debian's postgresql packages use.
func TestDropIn(t *testing.T) {
	dir := t.TempDir()
	conf := filepath.Join(dir, "createcluster.conf")
	dropins := filepath.Join(dir, filepath.Base(filepath.Dir(DropInPath)))
	if err := os.Mkdir(dropins, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(conf, []byte("include_dir '"+dropins+"'\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dropins, filepath.Base(DropInPath)), []byte(dropIn), 0o644); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("pg_conftool", conf, "show", "-bs", "create_main_cluster").CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "off" {
		t.Errorf("create_main_cluster is %q, %v", out, err)
	}
}
