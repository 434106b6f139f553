package install

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

func TestEnvironment(t *testing.T) {
	etc, data := t.TempDir(), t.TempDir()
	for path, text := range map[string]string{
		filepath.Join(data, "postmaster.opts"): `/usr/lib/postgresql/15/bin/postgres "-D" "` +
			data + `" "-c" "config_file=` + etc + `/postgresql.conf"` + "\n",
		filepath.Join(etc, "postgresql.conf"): "",
		filepath.Join(etc, "environment"): `# environment variables for postgres processes
ORACLE_HOME = '/opt/it''s \'here\''   # as Debian reads it
LD_LIBRARY_PATH=/opt/oracle/lib:/opt/lib
PG_OOM_ADJUST_VALUE = 5
PROJ_NETWORK ON
`,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]string{"ORACLE_HOME": "/opt/it's 'here'", "LD_LIBRARY_PATH": "/opt/oracle/lib:/opt/lib", "PROJ_NETWORK": "ON"}
	if d := cmp.Diff(want, Environment(data)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if got := Environment(etc); len(got) > 0 {
		t.Errorf("no server of Debian's: %v", got)
	}
}

// pg_cron jobs must keep running although the socket that they used no longer exists.
func TestClassifySettingsEnablesCronWorkers(t *testing.T) {
	got := classifySettings([]fileSetting{{Name: "shared_preload_libraries", Value: "pg_cron"},
		{Name: "cron.host", Value: "/var/run/postgresql"}})
	if d := cmp.Diff(map[string]string{"shared_preload_libraries": "pg_cron", patroni.CronWorkers: "on"}, got.Retained); d != "" ||
		len(got.Dropped) > 0 {
		t.Errorf("dropped %v (-want +got):\n%s", got.Dropped, d)
	}
}

// A former pgha cluster's generated defaults are dropped; its sized and configured settings are retained.
func TestClassifySettingsOfFormerCluster(t *testing.T) {
	var list []fileSetting
	former := patroni.Config{Profile: patroni.ProfileWide, SocketDir: config.DefaultPaths().PostgresSocket(), Postgres: map[string]string{
		"work_mem": "9MB", "deadlock_timeout": "3s", "archive_mode": "on",
		"archive_command": "/usr/bin/pgbackrest --config=/var/lib/pgha/backup/pgbackrest.conf archive-push %p",
	}}
	for _, p := range former.Parameters() {
		list = append(list, fileSetting{Name: p.Name, Value: p.Value, Base: p.Value})
	}
	list = append(list, fileSetting{Name: "synchronous_standby_names", Value: "n2"},
		fileSetting{Name: "max_connections", Value: "77", Base: "77"})
	got := classifySettings(list)
	if len(got.Dropped) > 0 {
		t.Errorf("dropped with a word: %v", got.Dropped)
	}
	if got.ClusterWide["work_mem"] != "9MB" || got.ClusterWide["max_connections"] != "77" || got.Retained["deadlock_timeout"] != "3s" {
		t.Errorf("what was chosen is gone: %v", got)
	}
	for _, name := range []string{"tcp_user_timeout", "tcp_keepalives_idle", "random_page_cost",
		"ssl_cert_file", "archive_mode", "archive_command"} {
		if v, ok := got.Retained[name]; ok {
			t.Errorf("%s=%s was not chosen", name, v)
		}
	}
}
