package take

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
)

func TestBackupRefusedBeforeStart(t *testing.T) {
	for _, tc := range []struct {
		name, req string
		code      cluster.Code
		want      string
	}{
		{"a wish that nobody knows", `{"colour":"red"}`, cluster.CodeBadRequest, "colour"},
		{"without etcd", `{"full":true}`, cluster.CodeUnavailable, "not ready"},
	} {
		n, b := newNode(&backuptest.Engine{}, -1)
		for _, op := range []ops.Spec{b.Operation()} {
			r := ops.NewRun(op.Name, "root@n", n.Log, func(l api.OperationLine) { t.Errorf("%s, %s: %+v", op.Name, tc.name, l) })
			_, err := op.Run(t.Context(), n, r, json.RawMessage(tc.req))
			_, planErr := op.Plan(t.Context(), n, json.RawMessage(tc.req))
			for _, err := range []error{err, planErr} {
				var refusal *cluster.Error
				if !errors.As(err, &refusal) || refusal.Code != tc.code || !strings.Contains(err.Error(), tc.want) || r.AbortState() != "" {
					t.Errorf("%s, %s: %v, and %q is left", op.Name, tc.name, err, r.AbortState())
				}
			}
		}
	}
}

func TestBackupDeletesOldestWhenFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &backuptest.Engine{}
		n, b := newNode(s, 2000)
		var steps []string
		r := ops.NewRun("backup-now", "root@n1", n.Log, func(l api.OperationLine) { steps = append(steps, l.Step) })
		self := n.World().Members[0]
		for _, kind := range []Kind{KindFull, KindIncremental, KindFull} {
			out, err := BackUpOnNode(t.Context(), n, r, self, kind)
			if err != nil || out.Node != "n1" || out.Backup.Full != (kind == KindFull) {
				t.Fatalf("%s: %+v, %v", kind, out, err)
			}
		}
		if len(steps) != 6 || !strings.Contains(steps[1], "is complete") {
			t.Errorf("told: %q", steps)
		}
		b.repos.FreeSpace = func() int64 { return 20 }
		if _, err := BackUpOnNode(t.Context(), n, r, self, KindFull); err != nil {
			t.Fatal(err)
		}
		state, err := b.state(t.Context())
		var labels []string
		for _, backup := range state.Backups {
			labels = append(labels, backup.Label)
		}
		if diff := cmp.Diff([]string{"1false", "2true", "3true"}, labels); err != nil || diff != "" {
			t.Errorf("%v (-want +got):\n%s", err, diff)
		}
	})
}

func TestBackupFailures(t *testing.T) {
	for _, tc := range []struct {
		name    string
		engine  *backuptest.Engine
		free    int64
		want    string
		started bool
	}{
		{"off", nil, -1, "off on n1", false},
		{"no room", &backuptest.Engine{}, 10, "free up space", false},
		{"a store that cannot be read", &backuptest.Engine{RepoErr: errors.New("this passphrase does not open it")}, -1, "passphrase", true},
		{"a backup that fails", &backuptest.Engine{BackupErr: errors.New("the repository does not answer")}, -1, "does not answer", true},
	} {
		n, _ := newNode(tc.engine, tc.free)
		r := ops.NewRun("backup-now", "root@n1", n.Log, func(api.OperationLine) {})
		_, err := BackUpOnNode(t.Context(), n, r, n.World().Members[0], KindFull)
		errtest.Check(t, tc.name, err, tc.want)
		if strings.Contains(r.AbortState(), "earlier backups are intact") != tc.started {
			t.Errorf("%s: %q is left", tc.name, r.AbortState())
		}
	}
}

// Progress must stay available while the first backup runs.
func TestConcurrentBackupIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &backuptest.Engine{Release: make(chan struct{}), Started: make(chan struct{})}
		n, b := newNode(s, -1)
		self := n.World().Members[0]
		first := make(chan error)
		go func() {
			_, err := BackupTask.RunOn(t.Context(), n, self, Request{Full: true})
			first <- err
		}()
		<-s.Started
		_, err := BackupTask.RunOn(t.Context(), n, self, Request{})
		errtest.Check(t, "the second", err, "a backup is already running on n1")
		if p, err := ProgressTask.RunOn(t.Context(), n, self, node.None{}); err != nil || p.Done != 0.25 {
			t.Errorf("progress: %+v, %v", p, err)
		}
		close(s.Release)
		if err := <-first; err != nil {
			t.Error(err)
		}
		if state, err := b.state(t.Context()); err != nil || !state.On || len(state.Backups) != 1 || state.Size != 1000 {
			t.Errorf("state: %+v, %v", state, err)
		}
	})
}

func TestBackupPlan(t *testing.T) {
	o := healthyPair()
	o.nodes["n1"] = State{On: true, Size: 3 << 30}
	if got, want := backupPlan("n1", o, KindFull).String(),
		"Take a backup on n1:\n  A full backup copies all data: 3.0 GB.\n  n1 is the primary; the backup runs at low priority.\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := backupPlan("n2", o, KindIncremental).String(),
		"Take a backup on n2:\n  An incremental backup copies the changes since the last backup.\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCanceledBackupStartsNoOther(t *testing.T) {
	n, b := newNode(&backuptest.Engine{BackupErr: context.Canceled}, -1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	started := 0
	r := ops.NewRun("backup-now", "root@n1", n.Log, func(l api.OperationLine) {
		started += strings.Count(l.Step, "making the backup")
		cancel()
	})
	v := settings.Stored{Disks: [settings.LocalRepoCount]string{"n1", "n1"}} // this node stands in for its peer
	if _, err := b.backUpToLocalRepos(ctx, n, r, v, api.BackupRequest{}); err == nil || started != 1 {
		t.Errorf("%d backups have started: %v", started, err)
	}
}

func TestExplainRepoFull(t *testing.T) {
	failed := errors.New("unable to write")
	const segment = 16 << 20
	for free, full := range map[int64]bool{-1: false, 0: true, segment - 1: true, segment: false} {
		if err := explainRepoFull(failed, free, segment); strings.Contains(err.Error(), "the repository is full") != full ||
			!strings.Contains(err.Error(), failed.Error()) {
			t.Errorf("with %d bytes free: %v", free, err)
		}
	}
}

// fullOnlyEngine fails every incremental backup.
type fullOnlyEngine struct {
	*backuptest.Engine
	err error
}

func (e fullOnlyEngine) Backup(ctx context.Context, repo int, full bool, progress pgbackrest.Progress) error {
	if !full {
		return e.err
	}
	return e.Engine.Backup(ctx, repo, full, progress)
}

func TestFullBackupAfterUnreadableBlockMap(t *testing.T) {
	const emptyMap = "ERROR: [042]: raised from local-1 protocol: unexpected eof\n  [FileReadError] on 2 retries"
	for _, tc := range []struct {
		output       string
		free         int64
		blocks, want bool
	}{
		{emptyMap, -1, true, true},
		{emptyMap, -1, false, false},
		{emptyMap, 50, true, false},
		{"ERROR: [055]: raised from local-2 protocol: unable to open missing file '/srv/1.pgbi' for read", -1, true, true},
		{"ERROR: [042]: raised from local-1 protocol: unexpected eof while reading line", -1, true, false},
		{"ERROR: [055]: unable to load info file", -1, true, false},
	} {
		earlier := []pgbackrest.Backup{{Repo: 3, Full: true, StoredSize: 100}, {Repo: 3, StoredSize: 1, Blocks: tc.blocks}}
		s := &backuptest.Engine{Backups: earlier}
		_, b := newNode(s, tc.free)
		b.repos.Engine = func() (repository.Engine, int) { return fullOnlyEngine{s, &pgbackrest.Error{Output: tc.output}}, 3 }
		if got, err := b.TakeBackup(t.Context(), Request{}); got.Full != tc.want || (err == nil) != tc.want {
			t.Errorf("%+v: got %+v, %v", tc, got, err)
		}
	}
}

func TestDecideSourceIntact(t *testing.T) {
	damaged := api.DataState{Reported: "a page"}
	failed := &api.RestoreCheck{Started: backuptest.OnDay(2), Damaged: true}
	for name, tc := range map[string]struct {
		primary, replica api.DataState
		check            *api.RestoreCheck
		on               string
		want             bool
	}{
		"no damage":            {want: true},
		"a damaged replica":    {replica: damaged, want: true},
		"its own repository":   {replica: damaged, on: "n2"},
		"a damaged primary":    {primary: damaged},
		"a failed check":       {check: failed, primary: api.DataState{Intact: backuptest.OnDay(1)}},
		"a verification since": {check: failed, primary: api.DataState{Intact: backuptest.OnDay(3)}, want: true},
	} {
		w := node.World{Data: map[string]api.DataState{"n1": tc.primary, "n2": tc.replica}, Backups: &api.Backups{Check: tc.check}}
		w.View.Leader = "n1"
		if got := DecideSourceIntact(w, tc.on); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
