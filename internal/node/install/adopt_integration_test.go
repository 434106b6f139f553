//go:build integration || full

package install

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/supervisor"
	"pgha/tests/kit/manual"
)

// oldServer is a PostgreSQL that predates pgha.
type oldServer struct{ singleUser }

func newOldServer(t *testing.T) oldServer {
	t.Helper()
	pg, err := ChoosePostgres(0)
	if err != nil {
		t.Fatal(err)
	}
	owners, err := LookupOwners(cluster.RoleData)
	if err != nil {
		t.Fatal(err)
	}
	// Not t.TempDir: the PostgreSQL user needs access.
	parent, err := os.MkdirTemp("", "pgha-old-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(parent); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chown(parent, int(owners.Postgres.UID), int(owners.Postgres.GID)); err != nil {
		t.Fatal(err)
	}
	s := oldServer{singleUser{binDir: pg.BinDir, dir: filepath.Join(parent, "my data"), owner: owners.Postgres}}
	s.conf = filepath.Join(s.dir, "postgresql.conf")
	s.runTool(t, "initdb", "-D", s.dir, "--no-sync", "--auth=peer")
	return s
}

func (s oldServer) runTool(t *testing.T, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(s.binDir, name), args...)
	cmd.Env, cmd.Dir = supervisor.PlainEnv, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: s.owner.UID, Gid: s.owner.GID}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
}

func (s oldServer) execSQL(t *testing.T, statements ...string) {
	t.Helper()
	if err := s.run(t.Context(), statements); err != nil {
		t.Fatal(err)
	}
}

// appendFile appends text to one of the server's files and returns an undo function.
func (s oldServer) appendFile(t *testing.T, name, text string) func() {
	t.Helper()
	path := filepath.Join(s.dir, name)
	old, err := os.ReadFile(path)
	fresh := os.IsNotExist(err)
	if err != nil && !fresh {
		t.Fatal(err)
	}
	put := func(data []byte) {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(path, int(s.owner.UID), int(s.owner.GID)); err != nil {
			t.Fatal(err)
		}
	}
	put(append(old[:len(old):len(old)], text...))
	return func() {
		if !fresh {
			put(old)
		} else if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}

// The subtests share one server because initdb is slow.
func TestAdopt(t *testing.T) {
	s := newOldServer(t)
	t.Run("refusals", func(t *testing.T) { testAdoptionRefusals(t, s) })
	t.Run("crashed", func(t *testing.T) { testAdoptAfterCrash(t, s) })
	t.Run("no pg_hba.conf", func(t *testing.T) { testNoHBA(t, s) })
	t.Run("after Patroni", func(t *testing.T) { testFormerPatroni(t, s) })
	t.Run("any value", func(t *testing.T) { testConfValuesRoundTrip(t, s) })
	t.Run("settings", func(t *testing.T) { testAdoptSettings(t, s) })
}

// A refusal gives the reason and the remedy, and changes no files.
func testAdoptionRefusals(t *testing.T, s oldServer) {
	inDataDir := func(name string) string { return filepath.Join(s.dir, name) }
	conf := func(text string) func(*testing.T) func() {
		return func(t *testing.T) func() { return s.appendFile(t, "postgresql.conf", text) }
	}
	file := func(name string) func(*testing.T) func() {
		return func(t *testing.T) func() { return s.appendFile(t, name, "") }
	}
	moved := func(name string) func(*testing.T) func() {
		return func(t *testing.T) func() {
			if err := os.Rename(inDataDir(name), inDataDir(name)+".away"); err != nil {
				t.Fatal(err)
			}
			return func() {
				if err := os.Rename(inDataDir(name)+".away", inDataDir(name)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	sql := func(do, undo string) func(*testing.T) func() {
		return func(t *testing.T) func() {
			s.execSQL(t, do)
			return func() { s.execSQL(t, undo) }
		}
	}
	for _, tc := range []struct {
		name  string
		setup func(*testing.T) func()
		want  []string
	}{
		{"a standby", file("standby.signal"), []string{"belongs to a standby", "adopt the primary's"}},
		{"a recovery to come", file("recovery.signal"), []string{"restored backup", "wait for the promotion"}},
		{"a backup", file("backup_label"), []string{"restored and has not been recovered", "runuser -u postgres", "--single"}},
		{"WAL's disk away", moved("pg_wal"), []string{"pg_wal is missing", "mount its disk"}},
		{"table space's disk away", func(t *testing.T) func() {
			if err := os.Symlink("/nowhere/fast", inDataDir("pg_tblspc/16384")); err != nil {
				t.Fatal(err)
			}
			return func() { _ = os.Remove(inDataDir("pg_tblspc/16384")) }
		}, []string{"/nowhere/fast is missing", "mount its disk"}},
		{"another owner", func(t *testing.T) func() {
			if err := os.Chown(s.dir, 0, 0); err != nil {
				t.Fatal(err)
			}
			return func() { _ = os.Chown(s.dir, int(s.owner.UID), int(s.owner.GID)) }
		}, []string{"belongs to uid 0", "chown -R postgres"}},
		{"a locale that is not here", conf("lc_messages = 'tlh_QO.utf8'\n"),
			[]string{`invalid value for parameter "lc_messages": "tlh_QO.utf8"`, "dpkg-reconfigure locales"}},
		{"a library that is not here", conf("shared_preload_libraries = 'pg_klingon'\n"),
			[]string{`could not access file "pg_klingon"`, "install the package"}},
		{"a mistake", conf("work_mem = many\n"),
			[]string{`invalid value for parameter "work_mem": "many"`, "check that the old server starts"}},
		{"a byte-order mark", func(t *testing.T) func() {
			undo := s.appendFile(t, "postgresql.conf", "include 'windows.conf'\n")
			more := s.appendFile(t, "windows.conf", "\ufeff# by Notepad\nwork_mem = 8MB\n")
			return func() { undo(); more() }
		}, []string{"byte-order mark", "windows.conf was saved"}},
		{"an include that is gone", conf("include '/nowhere/more.conf'\n"), []string{"/nowhere/more.conf"}},
		{"a superuser that may not log in", sql("ALTER ROLE postgres NOLOGIN", "ALTER ROLE postgres LOGIN"),
			[]string{"CREATE ROLE postgres SUPERUSER LOGIN"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			undo := tc.setup(t)
			defer undo()
			before := s.configFiles(t)
			_, err := PlanAdoption(t.Context(), s.binDir, s.dir)
			if err == nil {
				t.Fatal("it was not refused")
			}
			for _, want := range tc.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("it does not say %q: %v", want, err)
				}
			}
			if diff := cmp.Diff(before, s.configFiles(t)); diff != "" {
				t.Errorf("files were changed (-before +after):\n%s", diff)
			}
		})
	}
}

// The suggested command makes a crashed server adoptable.
func testAdoptAfterCrash(t *testing.T, s oldServer) {
	if err := s.run(t.Context(), []string{"COPY (SELECT 1) TO PROGRAM 'kill -9 $PPID'"}); err == nil {
		t.Fatal("PostgreSQL has survived")
	}
	_, err := PlanAdoption(t.Context(), s.binDir, s.dir)
	if err == nil || !strings.Contains(err.Error(), "was not shut down cleanly") {
		t.Fatalf("after a crash: %v", err)
	}
	lines := strings.Split(err.Error(), "\n")
	if out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", lines[1]).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", lines[1], err, out)
	}
	if _, err := PlanAdoption(t.Context(), s.binDir, s.dir); err != nil {
		t.Error(err)
	}
}

// Debian keeps pg_hba.conf in /etc: a backup that was restored elsewhere has none.
func testNoHBA(t *testing.T, s oldServer) {
	path := filepath.Join(s.dir, "pg_hba.conf")
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	if _, err := PlanAdoption(t.Context(), s.binDir, s.dir); err != nil {
		t.Error(err)
	}
	if err := os.Rename(path+".away", path); err != nil {
		t.Fatal(err)
	}
}

// Patroni has left a postgresql.conf of its own, which includes the operator's.
func testFormerPatroni(t *testing.T, s oldServer) {
	defer s.appendFile(t, "postgresql.base.conf", "work_mem = 5MB\n")()
	defer s.appendFile(t, "postgresql.conf", "include 'postgresql.base.conf'\ncluster_name = 'old'\nmax_connections = '77'\nwal_log_hints = 'on'\n")()
	a, err := PlanAdoption(t.Context(), s.binDir, s.dir)
	if err != nil {
		t.Fatal(err)
	}
	if work, maxConns := a.settings.Retained["work_mem"], a.settings.ClusterWide["max_connections"]; work != "5MB" || maxConns != "77" {
		t.Errorf("work_mem is %q and max_connections %q, want 5MB and 77", work, maxConns)
	}
}

// configFiles returns the contents of the files that an adoption replaces.
func (s oldServer) configFiles(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	access, _ := filepath.Glob(filepath.Join(s.dir, "pg_*.conf*")) // the pattern is valid
	names, err := filepath.Glob(filepath.Join(s.dir, "postgresql*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(names, access...) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		out[filepath.Base(name)] = string(text)
	}
	return out
}

// Adoption preserves the operator's settings, and a retry after an interruption finds the same settings.
func testAdoptSettings(t *testing.T, s oldServer) {
	more := filepath.Join(filepath.Dir(s.dir), "more.conf")
	s.appendFile(t, "../more.conf", "deadlock_timeout = 7s\nmy.setting = 'it''s # \xfc \\\\ \\n'\n")
	s.appendFile(t, "postgresql.conf", strings.ReplaceAll(`
synchronous_standby_names = 'ANY 1 (n2)'   # a restored cluster's
Work_Mem 16MB
shared_buffers = '64MB' # chosen
max_connections = 0x80
max_worker_processes = 1
wal_keep_size = 1GB
wal_level = logical
fsync = off
log_line_prefix = '`+"\xe9"+` '
synchronous_commit = off
port = 5433
maintenance_work_mem = 1GB
maintenance_work_mem = 65MB
include '`+more+`'
`, "\n", "\r\n"))
	s.appendFile(t, "postgresql.auto.conf", "full_page_writes = 'off'\nlog_min_duration_statement = '1s'\nprimary_conninfo = 'host=gone'\n")
	s.execSQL(t, "CREATE ROLE replicator LOGIN PASSWORD 'x'", "SET password_encryption = md5", `CREATE ROLE "Old App" LOGIN PASSWORD 'x'`,
		"SELECT pg_create_physical_replication_slot('barman')", "SELECT pg_create_logical_replication_slot('debezium', 'test_decoding')",
		"ALTER ROLE postgres SET default_transaction_read_only = on", "ALTER DATABASE postgres SET search_path = nowhere")

	s.execSQL(t, `CREATE ROLE "by LDAP" LOGIN`, "CREATE ROLE nobody")
	s.appendFile(t, "pg_hba.conf", "host all all 10.1.0.0/16 ldap ldapserver=ldap.example ldapprefix=uid=\nhost all all 10.1.0.0/16 md5\nhost all all 172.16.0.0 255.240.0.0 md5\nhost all all fd00::/8 md5\nhost all all 192.168.0.0/16 reject\n")
	a, err := PlanAdoption(t.Context(), s.binDir, s.dir)
	if err != nil {
		t.Fatal(err)
	}
	if notes := strings.Join(a.settings.notes(), "\n"); !strings.Contains(notes,
		`log_line_prefix="\xe9 " (cluster settings must be UTF-8`) {
		t.Errorf("a value in another encoding: %s", notes)
	}
	wantClusterWide := map[string]string{"work_mem": "16MB", "shared_buffers": "64MB", "max_connections": "128", "wal_keep_size": "1GB",
		"maintenance_work_mem": "65MB", "wal_level": "logical", "max_replication_slots": "12"}
	if diff := cmp.Diff(wantClusterWide, a.settings.ClusterWide); diff != "" {
		t.Errorf("carried (-want +got):\n%s", diff)
	}
	for name, want := range map[string]string{"deadlock_timeout": "7s", "my.setting": "it's # \xfc \\ \n",
		"log_min_duration_statement": "1s", "work_mem": "16MB"} {
		if got := a.settings.Retained[name]; got != want {
			t.Errorf("%s is kept as %q, want %q", name, got, want)
		}
	}
	notes := strings.Join(a.Notes(testDestination()), "\n")
	for _, want := range []string{
		"fsync=off, full_page_writes=off (any other value", "synchronous_commit=off", "port=5433",
		"max_worker_processes=1", "synchronous_standby_names=ANY 1 (n2)",
		`still accepted: 'Old App'; reset each password (pgha user passwd NAME)`,
		`their passwords are removed: replicator`, "retain WAL: barman",
		"logins by ident, ldap, peer and over", "(pgha user passwd NAME): 'by LDAP'\n",
		"from 172.16.0.0/12,fd00::/8, but", "pgha config set clients+=172.16.0.0/12,fd00::/8",
	} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes do not say %q:\n%s", want, notes)
		}
	}

	replicator := s.describeRole(t, "replicator")
	before := s.configFiles(t)
	if err := a.apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	after := s.configFiles(t)
	for name, text := range before {
		if after[name+backupSuffix] != text {
			t.Errorf("%s was not kept beside", name)
		}
	}
	retry, err := PlanAdoption(t.Context(), s.binDir, s.dir)
	if err != nil {
		t.Fatal(err)
	}
	a.settings.Dropped = nil // no longer in the file
	if diff := cmp.Diff(a.settings, retry.settings); diff != "" {
		t.Errorf("settings after an interrupted adoption (-want +got):\n%s", diff)
	}
	if err := retry.apply(t.Context()); err != nil {
		t.Error(err)
	}

	rollback := exec.CommandContext(t.Context(), "bash", "-ec", manual.Block(t, "migration.md", rolesScript))
	rollback.Env = append(os.Environ(), "DIR="+s.dir, "BIN="+s.binDir)
	if out, err := rollback.CombinedOutput(); err != nil {
		t.Fatalf("the manual's rollback: %v: %s", err, out)
	}
	if diff := cmp.Diff(before, s.configFiles(t)); diff != "" {
		t.Errorf("files after the rollback (-want +got):\n%s", diff)
	}
	if got := s.describeRole(t, "replicator"); got != replicator {
		t.Errorf("the rollback leaves the role %s, want %s", got, replicator)
	}
}

func (s oldServer) describeRole(t *testing.T, name string) string {
	t.Helper()
	var roles []string
	err := s.run(t.Context(), nil, listQuery("SELECT ARRAY[r::text] FROM pg_authid r WHERE rolname = '"+name+"'", &roles))
	if err != nil {
		t.Fatal(err)
	}
	return quoteList(roles)
}

// PostgreSQL reads any value back unchanged from the generated file.
func testConfValuesRoundTrip(t *testing.T, s oldServer) {
	const seed = 16
	r := rand.New(rand.NewPCG(seed, seed))
	want := map[string]string{}
	for i := range 400 {
		value := make([]byte, r.IntN(30))
		for j := range value {
			if value[j] = byte(1 + r.IntN(255)); r.IntN(2) == 0 {
				value[j] = ("'\\\"#= ,\n\r\t\b")[r.IntN(11)]
			}
		}
		want[fmt.Sprintf("x.p%03d", i)] = string(value)
	}
	defer s.appendFile(t, "postgresql.conf", string(adoptedSettings{Retained: want}.renderConf("a\nfile")))()
	got := map[string]string{}
	err := s.run(t.Context(), nil, query{"SELECT ARRAY[name, setting] FROM pg_file_settings WHERE name LIKE 'x.%' ORDER BY seqno",
		func(row []string) { got[row[0]] = row[1] }})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("seed %d (-want +got):\n%s", seed, diff)
	}
}
