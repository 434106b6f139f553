package advice

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/pgprogress"
)

func healthyFacts() Facts {
	dataNode := func(name, role string) api.MemberStatus {
		return api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: true, Etcd: api.EtcdVoter, Postgres: role,
			Timeline: 1, LSN: 100, DataDir: api.DataDir{State: api.DataDirPresent},
			Repository: api.Repository{State: api.RepositoryRestorable, Timeline: 1, LSN: 50}}
	}
	return Facts{Self: "n2", Quorum: QuorumPresent, Primary: "n1", SyncLeader: "n1", Commits: gate.Commits{Last: "n1"},
		Members: []api.MemberStatus{dataNode("n1", api.Primary), dataNode("n2", api.Replica),
			{Name: "w", Role: cluster.RoleWitness, Reachable: true, Etcd: api.EtcdVoter}}}
}

// TestDecide has the states that tests/checks/recoverymodel does not enumerate.
func TestDecide(t *testing.T) {
	type member = *api.MemberStatus
	damage := api.DataState{Damage: []datacheck.Finding{{Fault: datacheck.MissingFile}}}
	broken := api.DataDir{State: api.DataDirBroken, Lacks: "base", Blocked: true}
	silence := func(m member) { *m = api.MemberStatus{Name: m.Name, Role: m.Role, Etcd: m.Etcd} }
	losePrimary := func(f *Facts) {
		f.Primary, f.FailoverBlocker = "", "n2 is not in sync yet"
		silence(&f.Members[0])
	}
	loseSiteInMove := func(f *Facts, isComplete bool) {
		silence(&f.Members[0])
		silence(&f.Members[2])
		f.Primary, f.Quorum = "", QuorumLost
		f.Members[1].Site, f.Members[1].Postgres = "west", api.Primary
		f.Members[1].Recovery = api.RecoverySource{Text: "its data", Complete: isComplete}
	}
	for name, c := range map[string]struct {
		change func(f *Facts, n1, n2 member)
		want   string
	}{
		"healthy":         {func(*Facts, member, member) {}, ""},
		"damaged replica": {func(_ *Facts, _, n2 member) { n2.Data = damage }, "run n1 pgha recover data"},
		"damaged primary": {func(_ *Facts, n1, _ member) { n1.Data = damage }, "run n1 pgha recover data"},
		"replica ahead":   {func(_ *Facts, _, n2 member) { n2.Ahead, n2.Astray = true, "forked" }, "repair_host n1"},
		"both damaged":    {func(_ *Facts, n1, n2 member) { n1.Data, n2.Data = damage, damage }, "choose_backup n1"},
		"damaged primary, silent replica": {func(_ *Facts, n1, n2 member) { n1.Data = damage; silence(n2) },
			"start_host n2; choose_backup n1"},
		"damaged primary, diverged replica": {func(_ *Facts, n1, n2 member) {
			n1.Data, n2.Astray, n2.NotStreaming = damage, "forked", true
		}, "choose_backup n1"},
		"damaged primary, replica without etcd": {func(_ *Facts, n1, n2 member) {
			n1.Data, n2.OutOfService, n2.Postgres = damage, api.CodeEtcdDataLost, ""
		}, "choose_backup n1"},
		"paused, diverged replica":          {func(f *Facts, _, n2 member) { f.Paused, n2.Astray = true, "forked" }, "run n1 pgha resume"},
		"only the primary's daemon is down": {func(_ *Facts, n1, _ member) { n1.Reachable = false }, "start_host n1"},
		"a join has stopped": {func(_ *Facts, _, n2 member) { silence(n2); n2.Waiting = "joining" },
			"start_host n2; run n1 pgha member remove n2"},
		"the replica is starting": {func(f *Facts, _, n2 member) { losePrimary(f); n2.Postgres = "" },
			"start_host n1; wait; repair_host n2"},
		"the replica recovers slowly": {func(f *Facts, _, n2 member) {
			losePrimary(f)
			n2.Postgres, n2.Work = "", pgprogress.Work{Kind: pgprogress.Recovery, Steps: 9, Elapsed: time.Hour}
		}, "wait; start_host n1"},
		"its recovery is stuck": {func(f *Facts, _, n2 member) {
			losePrimary(f)
			n2.Postgres, n2.Work = "", pgprogress.Work{Kind: pgprogress.Recovery, Steps: 9, Elapsed: time.Hour, Idle: time.Minute}
		}, "start_host n1; wait; repair_host n2"},
		"the replica cannot start": {func(f *Facts, _, n2 member) { losePrimary(f); n2.Postgres, n2.StartFailure = "", "PANIC" },
			"start_host n1; repair_host n2; run n2 pgha restore --to latest"},
		"a broken replica":              {func(_ *Facts, _, n2 member) { n2.Postgres, n2.DataDir = "", broken }, "run n1 pgha reinit n2"},
		"a broken primary still serves": {func(_ *Facts, n1, n2 member) { n1.DataDir, n2.Astray = broken, "forked" }, "repair_host n1"},
		"no data, in maintenance": {func(f *Facts, _, n2 member) {
			losePrimary(f)
			n2.Postgres, n2.DataDir.State, n2.Maintenance = "", api.DataDirMissing, &cluster.Maintenance{}
		}, "start_host n1; run n2 pgha maintenance leave n2"},
		"only the lost node could settle etcd's data": {func(f *Facts, _, n2 member) { losePrimary(f); n2.EtcdUnsure = true },
			"start_host n1; run n2 pgha recover quorum --allow-data-loss"},
		"a wrong clock hides the primary": {func(f *Facts, _, _ member) {
			losePrimary(f)
			f.LockedOut, f.Obstacles = []string{"n1"}, api.Conditions{{Node: "n2", Message: "the clock is wrong"}}
		}, "repair_host n2; ask_node n1"},
		"cut off": {func(f *Facts, _, _ member) { losePrimary(f); f.Quorum = QuorumElsewhere }, "wait; ask_node w"},
		"replaced": {func(_ *Facts, _, n2 member) { n2.OutOfService = api.CodeGenerationReplaced },
			"run n2 pgha reset; run n2 pgha recover quorum --overrule"},
		"a site is lost at the end of a move": {func(f *Facts, _, _ member) { loseSiteInMove(f, true) },
			"start_host n1; start_host w; run n2 pgha site move"},
		"and may have further commits": {func(f *Facts, _, _ member) { loseSiteInMove(f, false) },
			"start_host n1; start_host w; run n2 pgha site move --allow-data-loss"},
		"a stopped restore": {func(f *Facts, _, _ member) {
			f.BlockingRestore = &api.Restoring{Node: "n1", Stopped: true, GoOn: "pgha restore"}
		},
			"run n1 pgha restore"},
	} {
		f := healthyFacts()
		c.change(&f, &f.Members[0], &f.Members[1])
		var steps []string
		for _, step := range Decide(f) {
			steps = append(steps, strings.TrimSpace(string(step.Action)+" "+step.Node+" "+step.Command))
			if step.Text == "" || !strings.Contains(step.Text, step.Command) {
				t.Errorf("%s: the text %q lacks the command %q", name, step.Text, step.Command)
			}
		}
		if got := strings.Join(steps, "; "); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestNodeThatNeverStartsKeepsNewestCopy(t *testing.T) {
	at := func(lsn uint64) gate.Position { return gate.Position{Timeline: 1, LSN: lsn} }
	for name, c := range map[string]struct {
		ownWAL, continued uint64
		want              string
	}{
		"older than the replica":    {90, 90, "ask another one, which has all its commits"},
		"newer than the replica":    {200, 200, "pgha restore --to latest"},
		"newer, after a gap":        {200, 0, "only if its disks are lost for good"},
		"its WAL could not be read": {0, 0, "only if its disks are lost for good"},
	} {
		f := healthyFacts()
		f.Primary, f.FailoverBlocker = "", "n2 is not in sync yet"
		n1 := &f.Members[0]
		n1.Postgres, n1.Repository.OwnWAL, n1.Repository.Continued = "", at(c.ownWAL), at(c.continued)
		if steps := Decide(f); steps[0].Action != api.StepWait || !strings.Contains(steps.String(), c.want) {
			t.Errorf("%s: %s", name, steps)
		}
	}
}

// Without the site, the advice would contradict a status that lists two data nodes.
func TestSecondDataNodeBelongsInActiveSite(t *testing.T) {
	f := healthyFacts()
	f.Members[1].Site, f.Members[1].Remote = "west", true
	steps := addMember(f)
	if len(steps) != 1 || !strings.Contains(steps[0].Text, "second data node to the active site") {
		t.Errorf("got %+v", steps)
	}
}
