package databases

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	redirectedLog = `2026-03-01 10:00:00.584 UTC [60] LOG:  redirecting log output to logging collector process
2026-03-01 10:00:00.584 UTC [60] HINT:  Future log output will appear in directory "/var/log/pgha/postgres".
10.0.0.12:5434 - no response
`
)

func TestParseStartFailure(t *testing.T) {
	for _, c := range []struct{ name, patroni, server, want string }{
		{"no log", "", "", ""},
		{"a library that lacks",
			`2026-03-01 10:00:01.871 UTC [83] FATAL:  could not access file "pg_cron": No such file or directory
2026-03-01 10:00:01.871 UTC [83] LOG:  database system is shut down
`, "", `could not access file "pg_cron": No such file or directory`},
		{"settings that are wrong",
			`2026-03-01 10:00:01.770 UTC [55] LOG:  invalid value for parameter "lc_messages": "de_DE.utf8"
2026-03-01 10:00:01.770 UTC [55] LOG:  invalid value for parameter "lc_time": "de_DE.utf8"
2026-03-01 10:00:01.770 UTC [55] FATAL:  configuration file "/d/postgresql.conf" contains errors
2026-03-01 10:00:02,123 INFO: Lock owner: n1; I am n2
`, "", `invalid value for parameter "lc_messages": "de_DE.utf8"; invalid value for parameter "lc_time": "de_DE.utf8"`},
		{"the last start counts", `2026-03-01 09:00:01.871 UTC [50] FATAL:  could not access file "x": No such file or directory
` + redirectedLog, "", ""},
		{"what PostgreSQL has logged itself", redirectedLog,
			`2026-03-01 09:59:00.841 UTC [40] FATAL:  an older one
2026-03-01 10:00:00.584 UTC [60] LOG:  starting PostgreSQL 15.18
2026-03-01 10:00:00.700 UTC [62] app@app/[unknown] 10.0.0.3 FATAL:  the database system is starting up
2026-03-01 10:00:00.841 UTC [61] FATAL:  directory "/srv/fast" does not exist
2026-03-01 10:00:00.841 UTC [61] HINT:  Create this directory for the tablespace before restarting the server.
2026-03-01 10:00:00.841 UTC [61] CONTEXT:  WAL redo at 0/19202B8 for Tablespace/CREATE: 16385 "/srv/fast"
2026-03-01 10:00:00.889 UTC [60] LOG:  startup process (PID 61) exited with exit code 1
2026-03-01 10:00:00.899 UTC [60] LOG:  database system is shut down
`, `directory "/srv/fast" does not exist: Create this directory for the tablespace before restarting the server`},
	} {
		if got := parseStartFailure(c.patroni, c.server); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestWithRemedy(t *testing.T) {
	packages := map[string]string{"pg_cron": "postgresql-15-cron"}
	for reason, want := range map[string]string{
		`could not access file "pg_cron": No such file or directory`: `could not access file "pg_cron": No such file or directory: apt install postgresql-15-cron`,
		`could not access file "$libdir/other": x`:                   `could not access file "$libdir/other": x: install the package that has it on the other data node; there, its name is told by dpkg -S 'other.so'`,
		`invalid value for parameter "lc_time": "de_DE.utf8"`:        `invalid value for parameter "lc_time": "de_DE.utf8": apt install locales; echo 'de_DE.UTF-8 UTF-8' >>/etc/locale.gen; locale-gen`,
		`invalid value for parameter "TimeZone": "US/Pacific"`:       `invalid value for parameter "TimeZone": "US/Pacific": apt install tzdata-legacy`,
		`directory "/srv/it's" does not exist: Create it`:            `directory "/srv/it's" does not exist: install -d -m 700 -o postgres -g postgres '/srv/it'\''s'`,
		`open "pg_tblspc/16385/PG_15": Read-only file system`:        `open "pg_tblspc/16385/PG_15": Read-only file system: restart the service to add this disk to its sandbox (systemctl stop pgha; systemctl start pgha); if that does not help, the kernel has remounted the disk read-only (dmesg)`,
		"out of memory": "out of memory",
	} {
		if got := withRemedy(reason, packages); got != want {
			t.Errorf("%s\n got %s\nwant %s", reason, got, want)
		}
	}
}

func TestSandboxRemedy(t *testing.T) {
	for _, got := range []string{
		withRemedy(`could not set permissions on directory "/data/x": Read-only file system`, nil),
		withSandboxRemedy(`pg_basebackup: error: could not create directory "/data/x": Read-only file system`),
		withSandboxRemedy(`pg_basebackup: error: could not create directory "/data/x/PG_17_202406281": Read-only file system`),
	} {
		if !strings.Contains(got, `ReadWritePaths="/data/x" `) {
			t.Errorf("the remedy lacks the location: %s", got)
		}
	}
	// pg_basebackup names the first missing parent. It creates the rest of the path once postgres can write there.
	parent := withSandboxRemedy(`pg_basebackup: error: could not create directory "/data": Read-only file system`)
	if !strings.Contains(parent, `create "/data" for postgres`) || !strings.Contains(parent, `ReadWritePaths="/data" `) {
		t.Errorf("the remedy does not make the parent writable: %s", parent)
	}
	const full = `could not create directory "/data/x": No space left on device`
	if got := withSandboxRemedy(full); got != full {
		t.Errorf("got %q, want no remedy", got)
	}
}

func TestWithOverrides(t *testing.T) {
	const (
		noMemory = "could not map anonymous shared memory: Cannot allocate memory"
		header   = "# Do not edit this file manually!\n"
		settings = header + "huge_pages = 'on'\n app.key='secret'\n"
	)
	dir := t.TempDir()
	path := filepath.Join(dir, "postgresql.auto.conf")
	for _, c := range []struct{ reason, conf, added string }{
		{noMemory, header, ""},
		{noMemory, "\n #work_mem = 1\nApp.Key'secret'\n",
			"; ALTER SYSTEM overrides the cluster's settings for app.key: if one is the cause, delete its line in " + path},
		{`could not access file "": No such file or directory`, `shared_preload_libraries = '""'`,
			"; ALTER SYSTEM overrides the cluster's settings for shared_preload_libraries: if one is the cause, delete its line in " + path},
		{"could not locate a valid checkpoint record", settings, ""},
		{noMemory, settings,
			"; ALTER SYSTEM overrides the cluster's settings for huge_pages, app.key: if one is the cause, delete its line in " + path},
	} {
		if err := os.WriteFile(path, []byte(c.conf), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := withOverrides(c.reason, dir); got != c.reason+c.added {
			t.Errorf("got %q, want %q", got, c.reason+c.added)
		}
	}
}

func TestLocaleRemedy(t *testing.T) {
	const before, after = "apt install locales; echo '", "' >>/etc/locale.gen; locale-gen"
	for name, want := range map[string]string{
		"de_DE.utf8":          before + "de_DE.UTF-8 UTF-8" + after,
		"de_DE.UTF-8":         before + "de_DE.UTF-8 UTF-8" + after,
		"ca_ES.utf8@valencia": before + "ca_ES.UTF-8@valencia UTF-8" + after,
		"en_US.iso885915":     before + "en_US.ISO-8859-15 ISO-8859-15" + after,
		"ru_RU.koi8r":         `choose the locale "ru_RU.koi8r" in: apt install locales; dpkg-reconfigure locales`,
		"de_DE@euro":          "apt install locales; grep '^de_DE@euro ' /usr/share/i18n/SUPPORTED >>/etc/locale.gen; locale-gen",
		"x'; rm -r /":         `choose the locale "x'; rm -r /" in: apt install locales; dpkg-reconfigure locales`,
	} {
		if got := localeRemedy(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}
