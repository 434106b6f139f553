package health

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

func TestStatusReportsBackupProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode("n1", node.Deps{
			Etcd:       func(context.Context) (api.EtcdStatus, error) { return api.EtcdStatus{HasLeader: true}, nil },
			Generation: func() uint64 { return 1 },
		})
		w := node.World{Members: testMembers(), ViewReadAt: time.Now(),
			Backups: &api.Backups{On: true, Since: time.Now().Add(-48 * time.Hour)}}
		w.View.Leader = "n1"
		archive := &api.ArchiveReport{Waiting: 2, Since: time.Now().Add(-time.Hour)}
		reports := map[string]api.Report{}
		for _, name := range []string{"n1", "n2", "w"} {
			reports[name] = api.Report{Name: name}
		}
		reports["n1"] = api.Report{Name: "n1", Postgres: api.PostgresReport{Role: api.Primary, Archive: archive}}
		s := Evaluate(t.Context(), n, w, reports)
		todo := strings.Join(s.ToDo, "\n")
		if s.Health != api.Degraded || s.Backups == nil || s.Backups.Waiting != 2 || !strings.Contains(todo, "no backup has been taken") ||
			!strings.Contains(todo, "WAL has not reached the backup repository") {
			t.Errorf("%s, %+v, to do:\n%s", s.Health, s.Backups, todo)
		}
		if w.Backups = nil; Evaluate(t.Context(), n, w, reports).Backups != nil {
			t.Error("there are backups, and nobody has switched them on")
		}
	})
}
