package major

import (
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
)

func assertRefusal(t *testing.T, err error, wantErr string) {
	t.Helper()
	if (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
		t.Errorf("refused with %v, want %q", err, wantErr)
	}
}

func TestDecideRollback(t *testing.T) {
	const gb = 1 << 30
	for _, c := range []struct {
		name    string
		last    string
		facts   map[string]Facts
		discard bool
		wantErr string
	}{
		{"room for both", "n1", map[string]Facts{"n1": {Size: 12 * gb, Free: 12 * gb}, "n2": {RetainedSize: 10 * gb}}, false, ""},
		{"no room beside what was written", "n1", map[string]Facts{"n1": {Free: 11 * gb, Total: 25 * gb}, "n2": {RetainedSize: 10 * gb}},
			false, "n1 lacks free space for the data of both PostgreSQL 15 and 17: the copy takes 10.0 GB and must leave 2.0 GB free"},
		{"that is discarded", "n1", map[string]Facts{"n1": {Size: 12 * gb, Free: 1 * gb}, "n2": {RetainedSize: 10 * gb}}, true, ""},
		{"and too little all the same", "n1", map[string]Facts{"n1": {Size: 8 * gb, Free: 2 * gb}, "n2": {RetainedSize: 10 * gb}}, true,
			"only 10.0 GB is free: free up"},
		{"the keeper serves, and the other's copy goes",
			"n2", map[string]Facts{"n1": {Size: 12 * gb}, "n2": {Size: 12 * gb, RetainedSize: 10 * gb}}, false, ""},
		{"a third node has its own",
			"n1", map[string]Facts{"n1": {Free: 12 * gb}, "n2": {RetainedSize: 10 * gb}, "n3": {RetainedSize: 10 * gb}}, false, ""},
		{"a new node has none", "n1", map[string]Facts{"n1": {Free: 12 * gb}, "n2": {RetainedSize: 10 * gb},
			"n3": {Size: 5 * gb, Free: 5 * gb}}, false, "n3 lacks free space"},
		{"a Patroni that would not start", "n1", map[string]Facts{"n2": {RetainedSize: 10 * gb, PatroniProblem: "it does not fit"}}, false,
			"it does not fit"},
		{"the primary is away", "", map[string]Facts{"n2": {RetainedSize: 10 * gb}}, false, ""},
		{"and another node has no room for its copy", "", map[string]Facts{"n2": {RetainedSize: 10 * gb}, "n3": {Size: 20 * gb}}, false,
			"n3 lacks free space for the data of both"},
		{"the data was removed", "n1", map[string]Facts{"n1": {Free: 12 * gb}, "n2": {}}, false,
			"n2 no longer has intact data of PostgreSQL 15"},
	} {
		t.Run(c.name, func(t *testing.T) {
			assertRefusal(t, decideRollback(upgradeState{From: 15, To: 17, Node: "n1", RollbackNode: "n2"}, c.last, c.facts, c.discard),
				c.wantErr)
		})
	}
}

func TestDecideReady(t *testing.T) {
	editFacts := func(o *observation, name string, change func(*Facts)) {
		f := o.facts[name]
		change(&f)
		o.facts[name] = f
	}
	for _, c := range []struct {
		name    string
		to      int
		mutate  func(*observation)
		wantErr string
	}{
		{"all is well", 17, func(*observation) {}, ""},
		{"old pgBackRest", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.PgBackRest = "2.53" }) },
			"n2: pgBackRest 2.53 does not"},
		{"new pgBackRest", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.PgBackRest = "2.53.1" }) }, ""},
		{"too old", 15, func(*observation) {}, "and not to 15"},
		{"unheard of", 19, func(*observation) {}, "and not to 19"},
		{"no primary", 17, func(o *observation) { o.Leader = "" }, "no primary"},
		{"a node that is silent", 17, func(o *observation) { o.unreachable["n2"] = errors.New("no route") },
			"cannot inspect n2: no route"},
		{"it runs already", 17, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.Major = 17 }) }, "already runs"},
		{"down", 16, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.Major = 17 }) }, "cannot be downgraded"},
		{"paused", 17, func(o *observation) { o.Paused = true }, "pgha resume"},
		{"asked for something else", 17, func(o *observation) { o.PendingRequest = "a restart" }, "a restart"},
		{"not healthy", 17, func(o *observation) { o.health, o.verdict = api.Degraded, "w does not answer" }, "w does not answer"},
		{"nobody to keep the old data", 17, func(o *observation) { o.Members[1].Sync = false }, "not in sync"},
		{"two versions", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.Major = 14 }) }, "one major version"},
		{"two releases", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.Release = "Debian 12" }) },
			"n1 runs Debian 13 and n2 runs Debian 12"},
		{"apt has it not", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.Available = "" }) },
			"n2's apt has no postgresql-17"},
		{"a minor version at fault", 17, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.Installed = "17.5-1" }) },
			"17.6 or newer"},
		{"the same, to be installed", 17, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.Available = "17.0-1.pgdg13+1" }) },
			"17.6 or newer"},
		{"a Patroni that would not start", 17, func(o *observation) {
			editFacts(o, "n2", func(f *Facts) { f.PatroniProblem = "it does not fit" })
		}, "it does not fit"},
		{"an old Patroni", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.Patroni = "3.0.2" }) }, "n2: patroni 3.0.2"},
		{"an extension that apt has not", 17, func(o *observation) {
			editFacts(o, "n1", func(f *Facts) { f.Missing = []string{"postgresql-17-old"} })
		}, "no postgresql-17-old"},
		{"no place", 17, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.DataDirProblem = "it is a mount point" }) },
			"it is a mount point"},
		{"no room for the copy", 17, func(o *observation) { editFacts(o, "n2", func(f *Facts) { f.Free, f.Total = 12<<30, 30<<30 }) },
			"n2 lacks free space for a second copy"},
		{"room for links alone", 17, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.Free = 2 << 30 }) }, ""},
		{"not even that", 17, func(o *observation) { editFacts(o, "n1", func(f *Facts) { f.Free = 1 << 29 }) }, "n1 has only"},
	} {
		t.Run(c.name, func(t *testing.T) {
			healthy := Facts{Major: 15, Release: "Debian 13", Patroni: "4.0.7",
				Available: "17.12-0+deb13u1", Size: 10 << 30, Free: 20 << 30}
			o := observation{facts: map[string]Facts{"n1": healthy, "n2": healthy}, unreachable: map[string]error{},
				Observation: switchover.Observation{Leader: "n1", Members: []switchover.Member{
					{MemberStatus: api.MemberStatus{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary}},
					{MemberStatus: api.MemberStatus{Name: "n2", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, Sync: true},
						Streaming: true},
				}}}
			c.mutate(&o)
			from, rollbackNode, err := decideReady(o, c.to)
			assertRefusal(t, err, c.wantErr)
			if err == nil && (from != 15 || rollbackNode != "n2") {
				t.Errorf("from %d, kept on %s", from, rollbackNode)
			}
		})
	}
}

func TestDecideStep(t *testing.T) {
	to, back, finish := api.MajorRequest{To: 17}, api.MajorRequest{Back: true}, api.MajorRequest{Finish: true}
	for _, c := range []struct {
		phase   phase
		req     api.MajorRequest
		want    step
		wantErr string
	}{
		{"", api.MajorRequest{}, "", "one of --to"},
		{"", api.MajorRequest{To: 17, Back: true}, "", "one of --to"},
		{"", api.MajorRequest{Back: true, Check: true}, "", "--check requires --to"},
		{"", api.MajorRequest{To: 17, Discard: true}, "", "--discard requires --back"},
		{"", to, stepBegin, ""},
		{"", back, "", "cannot roll back"},
		{"", finish, stepDone, ""},
		{phaseAborted, to, stepBegin, ""},
		{phaseAborted, back, "", "cannot roll back"},
		{phaseStart, to, stepWait, ""},
		{phaseStart, back, stepRollback, ""},
		{phaseStart, finish, "", "second copy"},
		{phaseCopy, to, stepWait, ""},
		{phaseCopy, back, stepRollback, ""},
		{phaseCopy, finish, "", "second copy"},
		{phaseAwaitFinish, to, stepDone, ""},
		{phaseAwaitFinish, api.MajorRequest{To: 18}, "", "--finish first"},
		{phaseAwaitFinish, back, stepRollback, ""},
		{phaseAwaitFinish, finish, stepFinish, ""},
		{phasePrepareRollback, back, stepRollback, ""},
		{phaseRollbackHalt, to, "", "--back"},
		{phaseRollbackHalt, back, stepResumeRollback, ""},
		{phaseRollbackHalt, finish, "", "--back"},
		{phaseRollbackStart, back, stepWait, ""},
		{phaseRollbackFollow, back, stepWait, ""},
		{phaseRollbackFollow, to, "", "--back"},
	} {
		got, err := decideStep(upgradeState{Phase: c.phase, From: 15, To: 17}, c.req)
		assertRefusal(t, err, c.wantErr)
		if got != c.want {
			t.Errorf("%q, %+v: %q, want %q", c.phase, c.req, got, c.want)
		}
	}
}

func TestDecideReplicaCaughtUp(t *testing.T) {
	for _, c := range []struct {
		primary, replica HaltResult
		wantErr          string
	}{
		{HaltResult{"7", "0/5", "shut down"}, HaltResult{"7", "0/5", "shut down in recovery"}, ""},
		{HaltResult{"7", "0/5", "in production"}, HaltResult{"7", "0/5", "shut down in recovery"}, "not shut down cleanly"},
		{HaltResult{"7", "0/5", "shut down"}, HaltResult{"7", "0/5", "in archive recovery"}, "n2 did not shut down cleanly"},
		{HaltResult{"7", "0/5", "shut down"}, HaltResult{"7", "0/4", "shut down in recovery"}, "lacks the last writes"},
		{HaltResult{"7", "0/5", "shut down"}, HaltResult{"8", "0/5", "shut down in recovery"}, "another system"},
		{HaltResult{"7", "", "shut down"}, HaltResult{"7", "", "shut down in recovery"}, "lacks"},
	} {
		assertRefusal(t, decideReplicaCaughtUp("n2", c.primary, c.replica), c.wantErr)
	}
}

func TestSuccessorPackages(t *testing.T) {
	got := successorPackages([]string{"patroni", "postgresql-15", "postgresql-15-postgis-3", "postgresql-client-15",
		"postgresql-client-common", "postgresql-contrib", "postgresql-plpython3-15"}, Request{From: 15, To: 17})
	if want := "postgresql-17 postgresql-17-postgis-3 postgresql-plpython3-17"; strings.Join(got, " ") != want {
		t.Errorf("%s, want %s", strings.Join(got, " "), want)
	}
}

func TestInitOptions(t *testing.T) {
	for _, c := range []struct {
		control  pgdata.Control
		to       int
		wantLast string
	}{
		{pgdata.Control{SegmentSize: 16 << 20, Checksums: true}, 17, "--data-checksums"},
		{pgdata.Control{SegmentSize: 16 << 20}, 17, "--no-sync"},
		{pgdata.Control{SegmentSize: 16 << 20}, 18, "--no-data-checksums"},
		{pgdata.Control{SegmentSize: 64 << 20, Checksums: true}, 18, "--wal-segsize=64"},
	} {
		got := initOptions(c.control, "/d", c.to)
		if got[len(got)-1] != c.wantLast {
			t.Errorf("%+v to %d: %v, want %s last", c.control, c.to, got, c.wantLast)
		}
	}
}

func TestSchemaFailuresNameObjectAndDatabase(t *testing.T) {
	for _, c := range []struct{ kind, message, want string }{
		{"VIEW", `column "x" does not exist`, `the view public.o in database app cannot be recreated (column "x" does not exist): drop it, and recreate it after the upgrade`},
		{"TABLE", `type "abstime" does not exist`, `the table public.o in database app cannot be recreated (type "abstime" does not exist): change its definition`},
		{"TABLE", `unrecognized parameter "pg_attver"`, "its minor version predates the running one and lacks a column option that is in use: wait for a newer one (apt update), and try again"},
	} {
		schema := "CREATE ROLE postgres;\n\\connect template1\n--\n\\connect app\n--\n-- Name: o; Type: " + c.kind +
			"; Schema: public; Owner: app\n--\n\nCREATE " + c.kind + " public.o\n ...;\n"
		output := "psql:/w/schema.sql:1: ERROR:  role \"postgres\" already exists\npsql:/w/schema.sql:10: ERROR:  " + c.message + "\n"
		if got := schemaFailures(output, schema); len(got) != 1 || got[0] != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func TestExplainCheckFailure(t *testing.T) {
	req := Request{From: 15, To: 17}
	for _, c := range []struct {
		output string
		files  map[string]string
		want   string
	}{
		{"Your installation references loadable libraries that are missing from the\n",
			map[string]string{"loadable_libraries.txt": "could not load library \"$libdir/adminpack\"\nIn database: app\n"}, "adminpack"},
		{"Your installation contains one of the reg* data types in user tables.",
			map[string]string{"tables_using_reg.txt": "In database: app\n  public.r.p\n"}, "public.r.p"},
		{"The source cluster contains prepared transactions", nil, "COMMIT PREPARED"},
		{"Checking cluster versions  ok\nsomething else\nFailure, exiting", nil, "something else"},
	} {
		if got := strings.Join(explainCheckFailure(c.output, c.files, req), "; "); !strings.Contains(got, c.want) {
			t.Errorf("%q, want %q in it", got, c.want)
		}
	}
}
