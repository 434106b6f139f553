package databases

import "testing"

func TestFindBlockedLogins(t *testing.T) {
	for _, c := range []struct {
		pooled                bool
		database              string
		limit, sessions, want int
	}{
		{true, "postgres", 5, 5, 1}, {true, "postgres", 0, 5, 1}, {true, "postgres", 50, 46, 1},
		{true, "postgres", 50, 45, 0}, {true, "postgres", -1, 0, 0}, {true, "shop", 0, 0, 0}, {false, "postgres", 5, 5, 0},
	} {
		got := findBlockedLogins(c.pooled, []poolerDatabase{{Name: c.database, Limit: c.limit, Sessions: c.sessions}})
		if len(got) != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
