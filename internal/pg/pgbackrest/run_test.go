package pgbackrest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// A cancelled, crashed or missing program is reported as such.
func TestProcessFailures(t *testing.T) {
	interrupted := errors.New("interrupted")
	for _, tc := range []struct {
		name, script string
		want         string
	}{
		{"ended", "echo >begun; exec sleep 600", "backup was interrupted: interrupted"},
		{"dies", "kill -SEGV $$", "segmentation fault"},
		{"is not there", "", "install the package pgbackrest"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			r := Runner{Program: filepath.Join(dir, "program")}
			if tc.script != "" {
				must.Succeed(t, os.WriteFile(r.Program, []byte("#!/bin/sh\ncd "+dir+"\n"+tc.script+"\n"), 0o700))
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			done := make(chan error, 1)
			go func() { done <- r.Backup(ctx, 1, true, nil) }()
			if tc.name == "ended" {
				wait.Until(t, "the program to begin", func() bool {
					_, err := os.Stat(filepath.Join(dir, "begun"))
					return err == nil
				})
				cancel(interrupted)
			}
			if tc.script == "" {
				checkError(t, r.CreateStanza(ctx), tc.want)
			}
			if err := <-done; err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got the error %v, want one with %q", err, tc.want)
			}
		})
	}
}

// A wrong passphrase usually fails to decrypt, but occasionally yields garbage.
func TestFingerprintWithWrongPassphrase(t *testing.T) {
	r := Runner{Program: filepath.Join(t.TempDir(), "program")}
	must.Succeed(t, os.WriteFile(r.Program, []byte("#!/bin/sh\nprintf '\\201\\002x'\n"), 0o700))
	_, err := r.Fingerprint(t.Context(), 1)
	checkError(t, err, "passphrase does not open")
}

func TestErrorOnStandardOutput(t *testing.T) {
	r := Runner{Program: filepath.Join(t.TempDir(), "program")}
	must.Succeed(t, os.WriteFile(r.Program, []byte("#!/bin/sh\necho 'P00  ERROR: [055]: no configuration'\nexit 55\n"), 0o700))
	_, err := r.Info(t.Context())
	checkError(t, err, "(error 55): no configuration")
	_, err = r.Archive(t.Context(), 1, "17-1")
	checkError(t, err, "(error 55): no configuration")
}
