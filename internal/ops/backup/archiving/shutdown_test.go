package archiving

import (
	"log/slog"
	"os"
	"os/exec"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

// An archive-push that hangs during a shutdown is killed, and later pushes fail immediately.
func TestKillSlowPushes(t *testing.T) {
	dir := t.TempDir()
	n := node.New(config.Paths{Lib: dir, Run: dir}, config.File{}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	b := New(n, settings.NewCache(n))
	conf := b.n.Paths.BackupConf()
	must.Succeed(t, os.MkdirAll(b.n.Paths.Backup(), 0o755))
	must.Succeed(t, os.WriteFile(conf, nil, 0o600))
	// A shell that waits for a line, under pgBackRest's name.
	start := func(conf string) (cmd *exec.Cmd, exited chan struct{}) {
		cmd = &exec.Cmd{Path: "/bin/sh", Args: []string{pgbackrest.Program, "-c", "read line", "--config=" + conf, "archive-push", "x"}}
		in, err := cmd.StdinPipe()
		must.Succeed(t, err)
		must.Succeed(t, cmd.Start())
		exited = make(chan struct{})
		go func() {
			defer close(exited)
			_ = cmd.Wait() // it is killed
		}()
		t.Cleanup(func() { _ = in.Close() })
		return cmd, exited
	}
	_, exited := start(conf)
	other, _ := start("/another.conf")
	firstSeen, now := map[int]time.Time{}, time.Now()
	for deadline := now.Add(time.Minute); len(firstSeen) == 0; time.Sleep(10 * time.Millisecond) {
		if b.killSlowPushes(firstSeen, now, shutdownPushTimeout); time.Now().After(deadline) {
			t.Fatal("it is not seen")
		}
	}
	if _, err := os.Stat(conf); err != nil {
		t.Errorf("it has no time at all: %v", err)
	}
	b.n.SetWorld(node.World{Restoring: &api.Restoring{}})
	b.killSlowPushes(firstSeen, now.Add(shutdownPushTimeout), shutdownPushTimeout)
	if _, err := os.Stat(conf); err != nil {
		t.Errorf("a restore of the cluster cannot bring its WAL to the store: %v", err)
	}
	b.n.SetWorld(node.World{})
	b.killSlowPushes(firstSeen, now.Add(shutdownPushTimeout), shutdownPushTimeout)
	select {
	case <-exited:
	case <-time.After(time.Minute):
		t.Error("it goes on")
	}
	if _, err := os.Stat(conf); err == nil {
		t.Error("the next one hangs as well")
	}
	if len(firstSeen) != 1 || !firstSeen[other.Process.Pid].IsZero() {
		t.Errorf("another's is ended too: %v", firstSeen)
	}
}
