package daemon

import (
	"log/slog"
	"os"
	"testing"

	"pgha/internal/model/config"
)

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// newBareDaemon returns a daemon with only a configuration.
func newBareDaemon(cfg config.File) *Daemon {
	d := newDaemon(Options{Log: discardLog()}, cfg, config.State{})
	d.assemble()
	return d
}

// tempPaths returns a node's paths in a temporary directory.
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
