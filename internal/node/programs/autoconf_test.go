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

// Settings that would lock Patroni out are removed; the operator's other settings remain.
func TestCleanAutoConf(t *testing.T) {
	ps, dir := newTestManager(t), t.TempDir()
	ps.n.Config.Postgres.DataDir, ps.deps.Owners.Postgres = dir, &supervisor.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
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
	var events []api.Event
	if err := errors.Join(ps.n.FlushEvents(), fsx.ReadJSON(ps.n.Paths.Events(), &events)); err != nil {
		t.Fatal(err)
	}
	if len(events) != 1 || !strings.Contains(events[0].Text, "ALTER SYSTEM had set unix_socket_directories") {
		t.Errorf("events: %+v", events)
	}
}
