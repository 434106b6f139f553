package config

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
)

func TestLockSetup(t *testing.T) {
	p := Paths{Run: filepath.Join(t.TempDir(), "pgha")}
	first, err := LockSetup(t.Context(), p, "pgha init", func() { t.Error("it waited for nobody") })
	must.Succeed(t, err)
	first.RecordStep(strings.Repeat("x", maxSetupLog))
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := LockSetup(ctx, p, "pgha init", cancel); !errors.Is(err, context.Canceled) {
		t.Errorf("a second one beside the first: %v", err)
	}
	second, err := LockSetup(t.Context(), p, "pgha init", func() { first.Release(nil) })
	must.Succeed(t, err)
	second.Release(nil)
	info, err := os.Stat(p.SetupLog())
	must.Succeed(t, err)
	if info.Size() > maxSetupLog {
		t.Errorf("the log has grown to %d bytes", info.Size())
	}
}

func TestLastSetup(t *testing.T) {
	p := Paths{Run: filepath.Join(t.TempDir(), "pgha")}
	expect := func(want SetupRun) {
		t.Helper()
		if diff := cmp.Diff(want, LastSetup(p)); diff != "" {
			t.Error(diff)
		}
	}
	expect(SetupRun{})
	for failure, end := range map[string]func(*SetupLock){
		"":                       func(l *SetupLock) { l.Release(nil) },
		"no space; repeat it":    func(l *SetupLock) { l.Release(errors.New("no space\nrepeat it")) },
		"its process was killed": func(l *SetupLock) { must.Succeed(t, l.file.Close()) },
	} {
		lock, err := LockSetup(t.Context(), p, "pgha join", func() {})
		must.Succeed(t, err)
		lock.RecordStep("installing patroni")
		lock.RecordStep("joining")
		lock.RecordStep("joining")
		want := SetupRun{Command: "pgha join", PID: strconv.Itoa(os.Getpid()), Running: true}
		want.Steps = []string{"installing patroni", "joining"}
		expect(want)
		end(lock)
		want.Running, want.Failure = false, failure
		expect(want)
	}
}
