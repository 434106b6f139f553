package web

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/ui/prose"
)

// raise returns a change that degrades a status with the conditions.
func raise(conditions ...api.Condition) func(*api.Status) {
	return func(s *api.Status) {
		s.Health, s.Conditions = api.Degraded, conditions
		s.ToDo = s.Conditions.Lines()
	}
}

// isolate returns a change after which the node sees no other.
func isolate(node string) func(*api.Status) {
	return func(s *api.Status) {
		raise(api.CodeQuorumLost.New("no quorum", "start the voters"))(s)
		s.Health, s.SeenBy = api.NoLeader, node
		for i := range s.Members {
			s.Members[i].Reachable = s.Members[i].Name == node
		}
	}
}

// loseLeader returns a change after which no node is known to be the primary.
func loseLeader(isGateOpen bool) func(*api.Status) {
	return func(s *api.Status) {
		raise(api.CodeNoPrimary.New("", ""))(s)
		s.Health, s.Leader, s.Gate.Open = api.NoLeader, "", isGateOpen
	}
}

func TestAnswerWrites(t *testing.T) {
	const yes, maybe, no = "Clients can write", "Writes may fail", "Clients cannot write"
	blocker := func(code api.Code) api.Condition {
		return api.Condition{Code: code, Severity: api.SeverityCritical, Node: "n1", BlocksWrites: true}
	}
	for name, tc := range map[string]struct {
		change         func(*api.Status)
		headline, tone string
	}{
		"healthy":              {func(*api.Status) {}, yes, "healthy"},
		"warning":              {raise(api.CodeNoWitness.New("", "")), yes, "degraded"},
		"critical":             {raise(api.CodeNoWitness.New("", ""), api.LostSlot("n1", "cdc")), yes, "critical"},
		"fault of the replica": {raise(api.CodeDiskFailed.New("", "").On("n2")), yes, "critical"},
		"no primary":           {loseLeader(false), no, "no-leader"},
		"unconfirmed primary":  {loseLeader(true), prose.UnknownHeadline, "critical"},
		"restore":              {func(s *api.Status) { s.Health = api.NoLeader }, no, "no-leader"},
		"fenced":               {func(s *api.Status) { s.Gate.Open = false }, no, "no-leader"},
		"strict":               {raise(api.CodeStrictWritesWait.New("", "")), no, "no-leader"},
		"read-only":            {raise(blocker(api.CodeReadOnly)), no, "no-leader"},
		"commit waits":         {raise(blocker(api.CodeCommitWait)), no, "no-leader"},
		"silent replica":       {func(s *api.Status) { s.Members[1].Reachable = false }, "Writes may wait", "degraded"},
		"read-only disk":       {raise(api.CodeDiskFailed.New("", "").On("n1")), maybe, "critical"},
		"no slots":             {raise(blocker(api.CodeConnectionsExhausted)), maybe, "critical"},
		"locked out":           {raise(api.CodeHBA.New("", "").On("n1")), maybe, "critical"},
		"no floating address":  {func(s *api.Status) { s.Floating = []api.Floating{{}} }, maybe, "degraded"},
		"no HAProxy":           {func(s *api.Status) { s.Members[0].Children = nil }, maybe, "degraded"},
		"silent primary":       {func(s *api.Status) { *s = primaryDown() }, no + " through n2", "no-leader"},
		"isolated primary":     {isolate("n1"), no + " through n1", "no-leader"},
		"isolated witness":     {isolate("witness"), prose.UnknownHeadline, "critical"},
		"primary without pgha": {func(s *api.Status) { s.Gate.Unknown = true }, prose.UnknownHeadline, "degraded"},
		"lease elsewhere":      {func(s *api.Status) { s.Gate.Owner = "n2" }, prose.UnknownHeadline, "degraded"},
		"starting":             {func(s *api.Status) { *s = api.Status{Health: api.Unknown} }, prose.UnknownHeadline, "unknown"},
	} {
		s := healthy()
		tc.change(&s)
		page := renderOverview(t, s)
		if got := strings.Contains(page, "<li>Nothing.</li>"); got != (name == "healthy") {
			t.Errorf("%s: nothing to do = %t", name, got)
		}
		if !strings.Contains(page, "<div><h1>"+tc.headline+"</h1>") || pageTone(s) != tc.tone {
			t.Errorf("%s: got %+v in %s, want %q in %s", name, prose.AnswerWrites(s), pageTone(s), tc.headline, tc.tone)
		}
	}
}

func TestWritesAreUnknownWithoutDaemon(t *testing.T) {
	b := newBrowser(t, &fakeDaemon{err: errors.New("no answer")})
	b.header = map[string]string{"X-Certificate": "root@n1"}
	_, page, _ := b.get("/")
	if !strings.Contains(page, "<h1>"+prose.UnknownHeadline) || !strings.Contains(page, "<code>pgha logs</code>") {
		t.Errorf("the page is %s", page)
	}
}

func renderOverview(t *testing.T, s api.Status) string {
	t.Helper()
	b := newBrowser(t, &fakeDaemon{status: s})
	b.header = map[string]string{"X-Certificate": "root@n1"}
	_, page, _ := b.get("/")
	return page
}

func TestToDoStartsWithMostSevere(t *testing.T) {
	for health, want := range map[api.Health][]string{
		api.Degraded: {"critical disk", "warning witness", " step 1", " step 2", "note CA"},
		api.NoLeader: {"critical disk", " step 1", " step 2", "warning witness", "note CA"},
	} {
		s := api.Status{Health: health}
		s.Conditions = api.Conditions{api.CodeCARotating.New("CA", ""), api.CodeNoWitness.New("witness", ""),
			api.CodeDiskLow.New("disk", "")}
		s.ToDo = append(s.Conditions.Lines(), "step 1", "step 2")
		var got []string
		for _, a := range buildToDo(s, prose.NewCommandFinder(testCommands)) {
			got = append(got, string(a.Severity)+" "+a.Text[0].Text)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", health, got, want)
		}
	}
}

func TestOnlyRemediesAreCode(t *testing.T) {
	s := healthy()
	s.Backups = &api.Backups{On: true, Disks: []string{"n1", "n2"}}
	raise(api.CodeMaintenance.New("n2 is in maintenance (<b> pgha reset)", "pgha maintenance leave n2"))(&s)
	page := renderOverview(t, s)
	for _, want := range []string{"(&lt;b&gt; pgha reset): <code>pgha maintenance leave n2</code>", "<code>pgha backup on STORE</code>"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
