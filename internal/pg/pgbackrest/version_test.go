package pgbackrest

import (
	"testing"

	"pgha/tests/kit/must"
)

func TestSupportsPostgres(t *testing.T) {
	for release, newest := range map[string]int{"2.45": 15, "2.46": 16, "2.53": 16, "2.53.1": 17, "2.55dev": 18, "2.100.0": 18, "": 18} {
		for major := 15; major <= 18; major++ {
			if err := SupportsPostgres(release, major); (err == nil) != (major <= newest) {
				t.Errorf("%q with PostgreSQL %d: %v", release, major, err)
			}
		}
	}
}

func TestExplainOldRelease(t *testing.T) {
	info, err := ParseInfo([]byte(`[{"name":"main","backup":[
		{"label":"files","archive":{"start":"000000010000000000000002","stop":"000000010000000000000002"}},
		{"label":"blocks","archive":{"start":"000000010000000000000004","stop":"000000010000000000000004"},
		 "info":{"repository":{"size-map":24400}}}]}]`))
	must.Succeed(t, err)
	for in, want := range map[[2]string]bool{{"2.45", "blocks"}: true, {"2.45", "files"}: false, {"2.55.1", "blocks"}: false} {
		if got := explainOldRelease(in[0], info.Backups, RestoreOptions{Backup: in[1]}); (got != "") != want {
			t.Errorf("%v: %q", in, got)
		}
	}
}
