package main

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/sqladmin"
)

func TestFindLogin(t *testing.T) {
	databases := []sqladmin.Database{{Name: "shop", Owner: "app"}, {Name: "postgres", Owner: "postgres"}}
	users := []sqladmin.User{{Name: "app"}, {Name: "reports"}, {Name: "postgres", Own: true}}
	for _, c := range []struct{ database, user, want string }{
		{"shop", "", "app"}, {"shop", "reports", "reports"}, {"shop", "typo", ""}, {"typo", "app", ""}, {"postgres", "", ""},
	} {
		if u, err := findLogin(databases, users, c.database, c.user); u.Name != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, u.Name, err)
		}
	}
}

func TestWithStartupAdvice(t *testing.T) {
	conditions := api.Conditions{api.CodePostgresStopped.New("not running", "pgha logs patroni").On("n2")}
	for _, c := range []struct{ state, failure, want string }{
		{"starting", "", "still starting"}, {"starting", "disk full", "pgha logs"}, {"stopped", "", "pgha logs"},
	} {
		s := withStartupAdvice(api.Status{Conditions: conditions, ToDo: conditions.Lines(),
			Members: []api.MemberStatus{{Name: "n2", State: c.state, StartFailure: c.failure}}})
		if !strings.Contains(s.ToDo[0], c.want) {
			t.Errorf("%+v: got %q", c, s.ToDo)
		}
	}
}

func TestErrorTextBeforeInit(t *testing.T) {
	if got := errorText(api.ErrNotRunning, config.Paths{Lib: t.TempDir()}); got != config.ErrNoNode.Error() {
		t.Errorf("got %q", got)
	}
}

func TestPrintPlanWithImpact(t *testing.T) {
	var out strings.Builder
	printPlanWithImpact(&out, api.SettingsPlan{Diff: []config.Diff{{Key: "async", New: "on"}}}, false)
	if !strings.Contains(out.String(), "a failover may lose") {
		t.Errorf("prints %s", &out)
	}
}
