package programs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// What would lock Patroni out is gone before it starts PostgreSQL; what the operator
// has set of his own stays.
func TestCleanAutoConf(t *testing.T) {
	ps, dir := bare(t), t.TempDir()
	ps.n.Config.Postgres.DataDir, ps.host.Owners.Postgres = dir, &supervisor.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
	if err := ps.cleanAutoConf(); err != nil {
		t.Errorf("without a database: %v", err)
	}
	path := filepath.Join(dir, patroni.AutoConf)
	if err := os.WriteFile(path, []byte("work_mem = '5MB'\nunix_socket_directories = '/tmp'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := ps.cleanAutoConf(); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil || string(got) != "work_mem = '5MB'\n" {
		t.Errorf("left is %q, %v", got, err)
	}
	var told []api.Event
	if err := errors.Join(ps.n.FlushEvents(), fsx.ReadJSON(ps.n.Paths.Events(), &told)); err != nil {
		t.Fatal(err)
	}
	if len(told) != 1 || !strings.Contains(told[0].Text, "ALTER SYSTEM had set unix_socket_directories") {
		t.Errorf("events: %+v", told)
	}
}
