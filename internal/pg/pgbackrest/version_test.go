package pgbackrest

import "testing"

func TestSupportsPostgres(t *testing.T) {
	for release, newest := range map[string]int{"2.45": 15, "2.46": 16, "2.53": 16, "2.53.1": 17, "2.55dev": 18, "2.100.0": 18, "": 18} {
		for major := 15; major <= 18; major++ {
			if err := SupportsPostgres(release, major); (err == nil) != (major <= newest) {
				t.Errorf("%q with PostgreSQL %d: %v", release, major, err)
			}
		}
	}
}
