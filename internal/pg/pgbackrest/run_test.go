package pgbackrest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A program that is ended, dies or is not there is no refusal of pgBackRest's.
func TestEndedFromOutside(t *testing.T) {
	interrupted := errors.New("interrupted")
	for _, tc := range []struct {
		name, script string
		want         string
	}{
		{"ended", "echo >begun; exec sleep 600", "before it was done with backup: interrupted"},
		{"dies", "kill -SEGV $$", "segmentation fault"},
		{"is not there", "", "install the package pgbackrest"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			r := Runner{Program: filepath.Join(dir, "program")}
			if tc.script != "" {
				must(t, os.WriteFile(r.Program, []byte("#!/bin/sh\ncd "+dir+"\n"+tc.script+"\n"), 0o700))
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			answer := make(chan error, 1)
			go func() { answer <- r.Backup(ctx, 1, true, nil) }()
			if tc.name == "ended" {
				waitFor(t, "the program to begin", func() bool {
					_, err := os.Stat(filepath.Join(dir, "begun"))
					return err == nil
				})
				cancel(interrupted)
			}
			if tc.script == "" {
				refused(t, r.Create(ctx), tc.want)
			}
			if err := <-answer; err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got the error %v, want one with %q", err, tc.want)
			}
		})
	}
}

// A passphrase that is not the store's fails to decrypt nearly always, and else gives anything.
func TestMarkWithAnotherPassphrase(t *testing.T) {
	r := Runner{Program: filepath.Join(t.TempDir(), "program")}
	must(t, os.WriteFile(r.Program, []byte("#!/bin/sh\nprintf '\\201\\002x'\n"), 0o700))
	_, err := r.Mark(t.Context(), 1)
	refused(t, err, "passphrase does not open")
}
