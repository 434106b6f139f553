package programs

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/supervisor"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// A reload must neither kill a Patroni that has just started, nor get lost.
func TestReloadWaitsForHandler(t *testing.T) {
	const script = `cd "$0"; until [ -e started ]; do sleep 0.02; done; trap 'touch reloaded' HUP; while :; do sleep 0.02; done`
	dir := t.TempDir()
	p, err := supervisor.New(supervisor.Spec{
		Name: "patroni", Path: "/bin/sh", Args: []string{"-c", script, dir}, Marker: t.Name(), RunDir: dir,
		LogFile: filepath.Join(dir, "log"), LogMax: logMax, LogKeep: logKeep, Grace: time.Second,
	}, slog.New(slog.DiscardHandler))
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, p.Stop(context.WithoutCancel(t.Context()))) })
	m := &Manager{Patroni: p}
	must.Succeed(t, p.Start(t.Context()))
	wait.Until(t, "the start", func() bool { return p.Status().State == supervisor.Running })

	must.Succeed(t, m.RequestPatroniReload())
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "started"), nil, 0o600))
	wait.Until(t, "the reload", func() bool {
		must.Succeed(t, m.sendDueReload())
		if exit := p.Status().LastExit; exit != nil {
			t.Fatalf("the process has ended: %+v", exit)
		}
		_, err := os.Stat(filepath.Join(dir, "reloaded"))
		return err == nil
	})
	if m.patroniStale.Load() {
		t.Error("the signal would be sent again")
	}
}
