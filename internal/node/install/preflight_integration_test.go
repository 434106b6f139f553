//go:build integration || full

package install

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestChoosePostgres(t *testing.T) {
	newest, err := ChoosePostgres(0)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := ChoosePostgres(newest.Major); err != nil || got != newest {
		t.Errorf("PostgreSQL %d is %+v, %v", newest.Major, got, err)
	}
	if _, err := ChoosePostgres(99); err == nil || !strings.Contains(err.Error(), "install postgresql-99") {
		t.Errorf("PostgreSQL 99: %v", err)
	}
}

func TestCheckDisk(t *testing.T) {
	p := tempPaths(t)
	if err := CheckDisk(p, testConfig("n1", cluster.RoleWitness)); err != nil {
		t.Errorf("a machine that runs tests has no room for a witness: %v", err)
	}
	small := t.TempDir()
	if err := unix.Mount("test", small, "tmpfs", 0, "size=64m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(small, 0); err != nil {
			t.Error(err)
		}
	})
	full := config.Paths{Lib: small + "/lib/pgha"} // does not exist yet; its file system is checked
	data := testConfig("n1", cluster.RoleData)
	data.Postgres.DataDir = small + "/data"
	for name, f := range map[string]func() error{
		"witness":                func() error { return CheckDisk(full, testConfig("w", cluster.RoleWitness)) },
		"data, directory chosen": func() error { return CheckDisk(p, data) },
	} {
		if err := f(); err == nil || !strings.Contains(err.Error(), "nearly full") ||
			!strings.Contains(err.Error(), "of 64.0 MB") || !strings.Contains(err.Error(), small) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCheckPatroni(t *testing.T) {
	if err := CheckPatroni(t.Context(), 15); err != nil {
		t.Errorf("the installed Patroni: %v", err)
	}
}
