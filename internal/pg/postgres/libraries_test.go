package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestLibraryPaths(t *testing.T) {
	for _, c := range []struct {
		file, path string
		major      int
		want       string
	}{
		{"$libdir/pg_trgm", "$libdir", 15, "/l/pg_trgm /l/pg_trgm.so"},
		{"/opt/x.so", "$libdir", 15, "/opt/x.so /opt/x.so.so"},
		{"pg_cron", "$libdir:/opt/pg", 15, "/l/pg_cron /l/pg_cron.so /opt/pg/pg_cron /opt/pg/pg_cron.so"},
		{"$libdir/pg_cron", "/opt/pg:$libdir", 18, "/opt/pg/pg_cron /opt/pg/pg_cron.so /l/pg_cron /l/pg_cron.so"},
		{"$libdir/plugins/x", "$libdir", 18, "/l/plugins/x /l/plugins/x.so"},
	} {
		if got := strings.Join(libraryPaths(c.file, "/l", c.path, c.major), " "); got != c.want {
			t.Errorf("%s in %s of %d: %s, want %s", c.file, c.path, c.major, got, c.want)
		}
	}
}

func TestCheckPreload(t *testing.T) {
	libdir := t.TempDir()
	must.Succeed(t, os.MkdirAll(filepath.Join(libdir, "plugins", "dir"), 0o755))
	for _, name := range []string{"there.so", "plugins/local.so"} {
		must.Succeed(t, os.WriteFile(filepath.Join(libdir, name), nil, 0o600))
	}
	for _, c := range []struct{ parameter, value, want string }{
		{"session_preload_libraries", "", ""},
		{"session_preload_libraries", `there, "$libdir/there.so"`, ""},
		{"session_preload_libraries", "there, lost", `could not access file "lost": No such file or directory`},
		{"session_preload_libraries", "plugins", `could not access file "plugins"`},
		{"local_preload_libraries", "local, $libdir/plugins/local", ""},
		{"local_preload_libraries", "there", `could not access file "$libdir/plugins/there"`},
		{"local_preload_libraries", "$libdir/there", `access to library "$libdir/there" is not allowed`},
	} {
		err := CheckPreload(c.parameter, c.value, libdir, "$libdir", 15)
		if (err != nil) != (c.want != "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s=%s: %v, want %q", c.parameter, c.value, err, c.want)
		}
	}
}
