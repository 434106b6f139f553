//go:build integration || full

package restore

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
	"pgha/tests/kit/must"
)

func TestCheckCleanupIsRetried(t *testing.T) {
	dir := t.TempDir()
	file := config.File{Name: "n1"}
	file.Postgres.DataDir = filepath.Join(dir, "data")
	n := node.New(config.Paths{Run: filepath.Join(dir, "run")}, file, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	jobs := NewJobs(n)
	jobs.Open()
	r := NewChecker(n, jobs, NewDisk(n, &fakePostgres{}, jobs), nil)
	leftover := r.disk.workspace(checkName).Dir
	must.Succeed(t, os.MkdirAll(leftover, 0o700))
	n.Problem(api.CodeScratchServers, errors.New("busy"))
	r.cleanUpCheck(t.Context())
	if _, err := os.Stat(leftover); !errors.Is(err, fs.ErrNotExist) || len(n.Problems()) > 0 || jobs.blockingJob() != "" {
		t.Errorf("%v, %v; %q", err, n.Problems(), jobs.blockingJob())
	}
}
