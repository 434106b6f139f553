//go:build integration || full

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/tests/kit/founder"
	"pgha/tests/kit/must"
)

// The holder of the lock is another daemon, or a reset that has just moved the spare copies aside.
func TestRunChangesNothingWithoutTheLock(t *testing.T) {
	paths := founder.New(t, node.Deps{}).Paths
	unlock, err := config.LockDaemon(paths)
	must.Succeed(t, err)
	defer unlock()
	must.Succeed(t, os.RemoveAll(paths.Spares()))

	err = runNode(t.Context(), paths, io.Discard)
	if want := fmt.Sprintf("is already running on this host (pid %d)", os.Getpid()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a second daemon: %v", err)
	}
	if _, err := os.Stat(paths.Spares()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the spare copies were made again: %v", err)
	}
}

func TestRunCreatesNothingWithoutANode(t *testing.T) {
	dir := t.TempDir()
	paths := config.Paths{
		Etc: filepath.Join(dir, "etc"), Lib: filepath.Join(dir, "lib"), Run: filepath.Join(dir, "run"), Log: filepath.Join(dir, "log"),
	}
	if err := runNode(t.Context(), paths, io.Discard); !errors.Is(err, config.ErrNoNode) {
		t.Errorf("got %v", err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("created %v: %v", entries, err)
	}
}
