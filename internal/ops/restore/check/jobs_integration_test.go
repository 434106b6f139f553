//go:build integration || full

package check

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/restore/worker"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestCheckCleanupIsRetried(t *testing.T) {
	dir := t.TempDir()
	file := config.File{Name: "n1"}
	file.Postgres.DataDir = filepath.Join(dir, "data")
	n := node.New(config.Paths{Run: filepath.Join(dir, "run")}, file, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	jobs := worker.NewJobs(n)
	jobs.Open()
	r := NewChecker(n, jobs, worker.NewDisk(n, &restoretest.FakePostgres{}, jobs), nil)
	leftover := r.disk.Workspace(worker.CheckName).Dir
	must.Succeed(t, os.MkdirAll(leftover, 0o700))
	n.Problem(api.CodeScratchServers, errors.New("busy"))
	r.cleanUpCheck(t.Context())
	if _, err := os.Stat(leftover); !errors.Is(err, fs.ErrNotExist) || len(n.Problems()) > 0 || jobs.Blocking() != "" {
		t.Errorf("%v, %v; %q", err, n.Problems(), jobs.Blocking())
	}
}
