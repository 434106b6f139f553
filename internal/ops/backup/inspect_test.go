package backup

import (
	"errors"
	"strings"
	"testing"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestInspectRepository(t *testing.T) {
	full := func(label string) pgbackrest.Backup {
		return pgbackrest.Backup{Label: label, Repo: 3, Full: true, StoredSize: 100}
	}
	for _, tc := range []struct {
		name                         string
		s                            *backuptest.Engine
		free                         int64
		problem, noSpace, expendable string
	}{
		{"off", nil, 0, "", "", ""},
		{"there is room", &backuptest.Engine{Backups: []pgbackrest.Backup{full("a")}}, 200, "", "", ""},
		{"nobody can tell", &backuptest.Engine{}, -1, "", "", ""},
		{"away", &backuptest.Engine{RepoErr: errors.New("it does not answer")}, 200, "does not answer", "", ""},
		{"full", &backuptest.Engine{Backups: []pgbackrest.Backup{full("a")}}, 50, "", "50 B is free", ""},
		{"full without the oldest", &backuptest.Engine{Backups: []pgbackrest.Backup{full("a"), full("b")}}, 50, "", "", "a"},
	} {
		_, b := newNode(tc.s, tc.free)
		l := b.InspectRepository(t.Context())
		has := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		if l.On != (tc.s != nil) || !has(l.Problem, tc.problem) || !has(l.NoRoom, tc.noSpace) || l.GivesWay != tc.expendable {
			t.Errorf("%s: %+v", tc.name, l)
		}
	}
}
