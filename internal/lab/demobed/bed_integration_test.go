//go:build integration || full

package demobed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/lab/netlab"
)

func TestMain(m *testing.M) {
	netlab.RunIfInit()
	os.Exit(m.Run())
}

// TestRestartAfterEtcdCrashIsReported uses a script in place of pgha, because the real crash cannot be provoked.
func TestRestartAfterEtcdCrashIsReported(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	bin := filepath.Join(dir, "pgha")
	const script = "#!/bin/sh\nif [ $1 = join ]; then echo 'panic: " + etcdRaceMessage + "' >&2; exit 2; fi\necho restarted >&2\n"
	must(os.WriteFile(bin, []byte(script), 0o755))
	notices, err := os.Create(filepath.Join(dir, "notices"))
	must(err)
	defer notices.Close()
	l, err := netlab.New(netlab.Options{Dir: filepath.Join(dir, "hosts")})
	must(err)
	defer func() { must(l.Close()) }()
	bed := New(l, dir, bin)
	bed.notices = notices
	_, err = l.AddHost(ctx, "n2", nil)
	must(err)
	must(bed.Start(ctx, "n2", "join"))
	must(Until(ctx, "the restart", func() error {
		if !strings.Contains(bed.Stderr("n2"), "restarted") {
			return errors.New("the script has not run again")
		}
		return nil
	}))
	got, err := os.ReadFile(notices.Name())
	must(err)
	if want := EtcdCrashNotice + " n2\n"; string(got) != want {
		t.Errorf("got the notices %q, want %q", got, want)
	}
}
