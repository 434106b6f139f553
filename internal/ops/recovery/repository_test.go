package recovery

import (
	"context"
	"errors"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
)

// repositoryFindings is what a test expects of a [repositoryView].
type repositoryFindings struct {
	unreadable, unchecked, ahead, broken, unfetched bool
	files                                           int
}

func findingsOf(v repositoryView) repositoryFindings {
	return repositoryFindings{unreadable: v.problem != "", unchecked: v.uncheckedReason() != "", ahead: v.isAhead(),
		broken: v.newer.Broken, unfetched: v.fetchProblem != "", files: v.newer.Files}
}

func (r *repositoryRig) becomePrimary() {
	r.gate.Self = true
	r.n.SetWorld(node.World{ViewFresh: true})
}

func TestReadRepository(t *testing.T) {
	type rig = *repositoryRig
	errFault := errors.New("no answer")
	ahead, diverged := repositoryFindings{ahead: true, files: 2}, repositoryFindings{ahead: true, broken: true}
	unreadable, unchecked := repositoryFindings{unreadable: true, unchecked: true}, repositoryFindings{unchecked: true}
	for name, c := range map[string]struct {
		change func(rig)
		want   repositoryFindings
	}{
		"newer commits":                 {func(rig) {}, ahead},
		"in a local one":                {func(r rig) { r.backups.isLocal, r.backups.generationsErr = true, errFault }, ahead},
		"no newer commits":              {func(r rig) { r.write(filepath.Join(r.dir, "repo-ls"), "{}") }, repositoryFindings{}},
		"backups are off":               {func(r rig) { r.backups.isLocal, r.backups.store = true, nil }, repositoryFindings{}},
		"it cannot be opened":           {func(r rig) { r.backups.openErr = errFault }, unreadable},
		"no list of backups":            {func(r rig) { r.breakAnswer("info") }, unreadable},
		"a list with a fault":           {func(r rig) { r.setBackup("17-2", 99) }, unreadable},
		"no list of WAL":                {func(r rig) { r.breakAnswer("repo-ls") }, unreadable},
		"no generations":                {func(r rig) { r.backups.generationsErr = errFault }, unreadable},
		"no backup":                     {func(r rig) { r.write(filepath.Join(r.dir, "info"), "[]") }, unchecked},
		"another version":               {func(r rig) { r.setBackup("18-2", 0) }, unchecked},
		"unreadable own WAL":            {func(r rig) { r.writeData("pg_wal/"+segmentName(1), "") }, unchecked},
		"other WAL under the same name": {func(r rig) { r.archive(1, walFile(2, true), time.Unix(1000, 0)) }, diverged},
		"a gap": {func(r rig) { r.archive(4, "", time.Unix(3000, 0)) },
			repositoryFindings{ahead: true, broken: true, files: 2}},
		"the last own file is not archived": {func(r rig) {
			r.writeData("pg_wal/"+segmentName(1), walFile(1, true))
			clear(r.archived)
			r.archive(2, "", time.Unix(2000, 0))
		}, diverged},
		"the fetch fails": {func(r rig) { r.breakAnswer(segmentName(1)) },
			repositoryFindings{ahead: true, broken: true, unfetched: true}},
		"the primary":             {rig.becomePrimary, repositoryFindings{}},
		"a replica with a quorum": {func(r rig) { r.n.SetWorld(node.World{ViewFresh: true}) }, ahead},
		"a primary without a quorum": {func(r rig) {
			r.becomePrimary()
			r.n.SetWorld(node.World{})
		}, ahead},
		"a primary that is out of service": {func(r rig) {
			r.becomePrimary()
			r.setGenerations(`{"barred": {"kind": "older"}}`)
		}, ahead},
		"a copy of the primary at another address": {func(r rig) {
			r.becomePrimary()
			r.n.SetWorld(node.World{ViewFresh: true, Members: []cluster.Member{{Name: "n1", Addr: netip.MustParseAddr("127.0.0.2")}}})
		}, ahead},
	} {
		r := newRepositoryRig(t)
		r.archiveNewerCommits()
		c.change(r)
		if v := r.readRepository(t.Context()); findingsOf(v) != c.want {
			t.Errorf("%s: got %+v (%s), want %+v", name, findingsOf(v), v.uncheckedReason(), c.want)
		}
	}
}

// A running node has not come from a snapshot, so it needs no new timeline.
func TestUnreadableRepositoryForksStoppedNode(t *testing.T) {
	for position, want := range map[uint64]bool{0: true, rigCheckpoint: false} {
		r := newRepositoryRig(t)
		r.breakAnswer("info")
		r.deps.WALPosition = func() uint64 { return position }
		if step := decideDataStep(r.readRepository(t.Context()), api.RepositoryChoice{}); step.fork != want {
			t.Errorf("at position %d: got %+v", position, step)
		}
	}
}

// Neither a detached copy nor a node without data replays the archive, so a file that cannot be fetched refuses neither.
func TestPlanDataWithoutReplay(t *testing.T) {
	r := newRepositoryRig(t)
	r.archiveNewerCommits()
	r.breakAnswer(segmentName(1))
	for _, o := range []recoverObservation{{req: api.RecoverRequest{Detach: true}}, {databaseProblem: "no database"}} {
		var b sourceState
		o.commits.Complete = true
		r.planData(t.Context(), &o, &b)
		if o.repository.comparison != (comparison{}) || b.data != (dataStep{fork: o.req.Detach}) || o.repository.end.Timeline != 1 ||
			o.coverage().Complete != o.req.Detach {
			t.Errorf("got %+v and %+v", o, b.data)
		}
	}
}

func TestReadRepositoryFindsLaterGeneration(t *testing.T) {
	const second = `"own": {"number": 2}`
	for name, c := range map[string]struct {
		known  string
		stored []selffence.Generation
		want   uint64
	}{
		"its own and an earlier one": {second, []selffence.Generation{{Number: 1}, {Number: 2}}, 0},
		"the newest of two":          {second, []selffence.Generation{{Number: 4}, {Number: 3}}, 4},
		"a detached copy":            {second, []selffence.Generation{{Number: 3, Detached: true}}, 0},
		"the one that fenced it":     {second + `, "barred": {"kind": "replaced"}, "successor": {"number": 3}`, nil, 3},
		"a fence without one":        {second + `, "barred": {"kind": "replaced"}`, nil, 0},
		"one that it follows":        {second + `, "following": {"number": 3}`, []selffence.Generation{{Number: 3}}, 0},
		"another kind of fence":      {second + `, "barred": {"kind": "older"}, "following": {"number": 3}`, nil, 0},
	} {
		r := newRepositoryRig(t)
		r.setGenerations("{" + c.known + "}")
		r.backups.generations = c.stored
		if got := r.readRepository(t.Context()).later.Number; got != c.want {
			t.Errorf("%s: got generation %d, want %d", name, got, c.want)
		}
	}
}

func TestOverruledWALIsNotNewer(t *testing.T) {
	r := newRepositoryRig(t)
	r.backups.generations = []selffence.Generation{{Number: 2}}
	r.write(filepath.Join(r.dir, "repo-ls"), `{"000000650000000000000002-`+strings.Repeat("0", 40)+`": {}}`)
	if v := r.readRepository(t.Context()); findingsOf(v) != (repositoryFindings{}) || len(v.listed.Segments) != 1 {
		t.Errorf("got %+v", v)
	}
}

func (r *repositoryRig) claim(ctx context.Context, v repositoryView, choice api.RepositoryChoice) (tookOver bool, err error) {
	return r.claimRepository(ctx, ops.NewRun("recover-quorum", "root@n1", r.n.Log, func(api.OperationLine) {}), v, choice, "add --detach")
}

func (r *repositoryRig) mustRead() repositoryView {
	r.t.Helper()
	v := r.readRepository(r.t.Context())
	if reason := v.uncheckedReason(); reason != "" {
		r.t.Fatal(reason)
	}
	return v
}

func TestClaimRepository(t *testing.T) {
	type rig = *repositoryRig
	idleSince, nothing := time.Now().Add(-3*time.Minute), func(rig) {}
	arrives := func(r rig) { r.archive(2, "", idleSince) }
	ownArrives := func(status string) func(rig) {
		return func(r rig) {
			r.writeData("pg_wal/archive_status/"+segmentName(2)+status, "")
			arrives(r)
		}
	}
	fails := func(r rig) { r.breakAnswer("repo-ls") }
	local := func(r rig) { r.backups.isLocal = true }
	for name, c := range map[string]struct {
		before, during func(rig)
		choice         api.RepositoryChoice
		tookOver       bool
		refusal        string
	}{
		"it has just fallen silent": {before: nothing, during: nothing, tookOver: true},
		"it has long been silent":   {before: func(r rig) { r.archive(1, "", time.Unix(1000, 0)) }, during: nothing},
		"another node writes":       {before: nothing, during: arrives, refusal: "still runs elsewhere"},
		"this node is archiving":    {before: nothing, during: ownArrives(".ready"), tookOver: true},
		"this node has archived":    {before: nothing, during: ownArrives(".done"), tookOver: true},
		"the watch fails":           {before: nothing, during: fails, refusal: "could not be checked"},
		"the watch is skipped":      {before: nothing, during: fails, choice: api.RepositoryChoice{TakeOver: true}, tookOver: true},
		"the primary":               {before: rig.becomePrimary, during: arrives, tookOver: true},
		"a local repository":        {before: local, during: arrives},
		"a local one, overruled":    {before: local, during: arrives, choice: api.RepositoryChoice{Overrule: true}, tookOver: true},
	} {
		r := newRepositoryRig(t)
		r.archive(1, walFile(1, true), idleSince)
		c.before(r)
		v := r.readRepository(t.Context())
		c.during(r)
		tookOver, err := r.claim(t.Context(), v, c.choice)
		if tookOver != c.tookOver || (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: got %t, %v", name, tookOver, err)
		}
	}
}

func TestClaimWaitsAfterRecentWrite(t *testing.T) {
	r := newRepositoryRig(t)
	r.archive(1, walFile(1, true), time.Now())
	v := r.mustRead()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	run := ops.NewRun("recover-quorum", "root@n1", r.n.Log, func(api.OperationLine) { cancel() }) // the wait is the only step
	if _, err := r.claimRepository(ctx, run, v, api.RepositoryChoice{}, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestHungRepositoryIsNotChecked(t *testing.T) {
	r := newRepositoryRig(t)
	listed := r.mustRead()
	listed.store.Command = func(ctx context.Context, path string, _ ...string) *exec.Cmd {
		<-ctx.Done()
		return exec.CommandContext(ctx, path)
	}
	r.backups.hangs = true
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		if v := r.readRepository(t.Context()); v.problem == "" || time.Since(start) != readStallLimit {
			t.Errorf("the first listing ended after %s with %q", time.Since(start), v.problem)
		}
		start = time.Now()
		if _, err := r.claim(t.Context(), listed, api.RepositoryChoice{}); err == nil || time.Since(start) != readStallLimit {
			t.Errorf("the watch ended after %s with %v", time.Since(start), err)
		}
	})
}
