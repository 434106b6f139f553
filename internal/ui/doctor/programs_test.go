package doctor

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgha/internal/model/config"
)

func TestUnusableProgramNamesItsPackage(t *testing.T) {
	const bin = "/usr/lib/postgresql/17/bin/"
	packages := map[string]string{
		bin + "postgres": "postgresql-17", bin + "pg_ctl": "postgresql-17", bin + "pg_controldata": "postgresql-17",
		bin + "pg_rewind": "postgresql-17", bin + "pg_isready": "postgresql-client-17", bin + "pg_basebackup": "postgresql-client-17",
		"/usr/bin/patroni": "patroni", "/usr/sbin/haproxy": "haproxy", "/usr/bin/python3": "python3-minimal",
		moduleFile("etcd"): "python3-etcd", moduleFile("idna"): "python3-idna", moduleFile("psycopg2"): "python3-psycopg2",
	}
	cfg, root := config.Default(), t.TempDir()
	cfg.Postgres.BinDir = bin
	install := func(path string) {
		path = filepath.Join(root, path)
		_ = os.Remove(path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("#!/usr/bin/python3\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for path := range packages {
		install(path)
	}
	if p := inspectPrograms(root, cfg); len(p.Missing) > 0 {
		t.Fatalf("an intact host: %+v", p)
	}
	for path, name := range packages {
		for fault, damage := range map[string]func(string) error{
			"is missing": os.Remove,
			"is empty":   func(path string) error { return os.Truncate(path, 0) },
			"is not":     func(path string) error { return os.Chmod(path, 0) },
		} {
			if err := damage(filepath.Join(root, path)); err != nil {
				t.Fatal(err)
			}
			p := inspectPrograms(root, cfg)
			v := decidePrograms(p)
			if !slices.Equal(p.Missing, []string{name}) || !strings.Contains(v.message, path+" "+fault) ||
				!strings.HasSuffix(v.command, " "+name) {
				t.Errorf("%s %s: %+v", path, fault, v)
			}
			install(path)
		}
	}
}
