package backup

import (
	"errors"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

func TestInspectRepository(t *testing.T) {
	full := func(label string) pgbackrest.Backup {
		return pgbackrest.Backup{Label: label, Repo: 3, Full: true, StoredSize: 100}
	}
	for _, tc := range []struct {
		name                         string
		s                            *fakeEngine
		free                         int64
		problem, noSpace, expendable string
	}{
		{"off", nil, 0, "", "", ""},
		{"there is room", &fakeEngine{backups: []pgbackrest.Backup{full("a")}}, 200, "", "", ""},
		{"nobody can tell", &fakeEngine{}, -1, "", "", ""},
		{"away", &fakeEngine{repoErr: errors.New("it does not answer")}, 200, "does not answer", "", ""},
		{"full", &fakeEngine{backups: []pgbackrest.Backup{full("a")}}, 50, "", "50 B is free", ""},
		{"full without the oldest", &fakeEngine{backups: []pgbackrest.Backup{full("a"), full("b")}}, 50, "", "", "a"},
	} {
		_, b := newNode(t, cluster.RoleData, tc.s, tc.free)
		l := b.InspectRepository(t.Context())
		has := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		if l.On != (tc.s != nil) || !has(l.Problem, tc.problem) || !has(l.NoRoom, tc.noSpace) || l.GivesWay != tc.expendable {
			t.Errorf("%s: %+v", tc.name, l)
		}
	}
}
