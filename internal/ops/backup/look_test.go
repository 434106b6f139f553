package backup

import (
	"errors"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// What doctor hears of the store from a node.
func TestStoreLook(t *testing.T) {
	full := func(label string) pgbackrest.Backup {
		return pgbackrest.Backup{Label: label, Repo: 3, Full: true, Stored: 100}
	}
	for _, tc := range []struct {
		name                      string
		s                         *shelf
		free                      int64
		problem, noRoom, givesWay string
	}{
		{"off", nil, 0, "", "", ""},
		{"there is room", &shelf{backups: []pgbackrest.Backup{full("a")}}, 200, "", "", ""},
		{"nobody can tell", &shelf{}, -1, "", "", ""},
		{"away", &shelf{problem: errors.New("it does not answer")}, 200, "does not answer", "", ""},
		{"full", &shelf{backups: []pgbackrest.Backup{full("a")}}, 50, "", "50 B are free", ""},
		{"full without the oldest", &shelf{backups: []pgbackrest.Backup{full("a"), full("b")}}, 50, "", "", "a"},
	} {
		_, b := newNode(t, cluster.RoleData, tc.s, tc.free)
		l := b.StoreLook(t.Context())
		has := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		if l.On != (tc.s != nil) || !has(l.Problem, tc.problem) || !has(l.NoRoom, tc.noRoom) || l.GivesWay != tc.givesWay {
			t.Errorf("%s: %+v", tc.name, l)
		}
	}
}
