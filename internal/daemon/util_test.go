package daemon

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"testing"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
)

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// bare is a daemon that has nothing of a node but its configuration.
func bare(cfg config.File) *Daemon {
	return newDaemon(Options{Log: discardLog()}, cfg, config.State{})
}

// waitingEvents are those that wait for etcd, which does not run.
func waitingEvents(t *testing.T, n *Daemon) (events []api.Event) {
	t.Helper()
	if err := n.SaveEvents(); err != nil {
		t.Fatal(err)
	}
	if err := fsx.ReadJSON(n.Paths.Events(), &events); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return events
}

// tempPaths are a node's paths in a directory of the test's own.
func tempPaths(t testing.TB) config.Paths {
	t.Helper()
	dir := t.TempDir()
	p := config.Paths{Etc: dir + "/etc", Lib: dir + "/lib", Run: dir + "/run", Log: dir + "/log"}
	for _, d := range []string{p.Etc, p.Lib, p.Run, p.Log} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return p
}
