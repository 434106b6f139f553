package backup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/tests/kit/backuptest"
)

func TestFormerPrimaryClearsProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newNode(&backuptest.Engine{}, -1)
		b.settings.Set(settings.Stored{On: true, Disks: [settings.LocalRepoCount]string{"n1", "n2"}})
		n.Problem(api.CodeBackupState, errors.New("the repository does not answer"))
		n.Problem(api.CodeBackupCopies, errors.New("n2 takes no WAL"))
		demotion := time.Now().Add(time.Second) // before the first run
		n.Attach(node.Deps{Gate: func() gate.Status { return gate.Status{Self: time.Now().Before(demotion), State: gate.Open} }})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		jobs := schedule.New(n.Log, b.scheduler.BundleProblemJob(), b.local.Job())
		go func() { _ = jobs.Run(ctx) }()
		time.Sleep(2 * repository.PollInterval)
		if len(n.Problems()) > 0 {
			t.Errorf("%v", n.Problems())
		}
	})
}
