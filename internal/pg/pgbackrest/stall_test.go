package pgbackrest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/base/stall"
	"pgha/tests/kit/must"
)

func scriptRunner(t *testing.T, script string) Runner {
	r := Runner{Program: filepath.Join(t.TempDir(), "program")}
	must.Succeed(t, os.WriteFile(r.Program, []byte("#!/bin/sh\n"+script+"\n"), 0o700))
	return r
}

func TestStuckRestoreEnds(t *testing.T) {
	r := scriptRunner(t, "exec sleep 600")
	r.stallLimit = 50 * time.Millisecond
	if err := r.Restore(t.Context(), RestoreOptions{}, nil); !errors.Is(err, stall.ErrStalled) {
		t.Errorf("got %v", err)
	}
}

func TestSlowRestoreReportsProgress(t *testing.T) {
	r := scriptRunner(t, "for i in $(seq 600); do head -c 100000 /dev/zero >/dev/null; sleep 0.1; done")
	advanced := errors.New("advanced")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	ctx = stall.OnProgress(ctx, func() { cancel(advanced) })
	if err := r.Restore(ctx, RestoreOptions{}, nil); !errors.Is(err, advanced) {
		t.Errorf("got %v", err)
	}
}
