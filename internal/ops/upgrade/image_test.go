package upgrade

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
)

func TestReceiveAndSwap(t *testing.T) {
	installed := filepath.Join(t.TempDir(), "pgha")
	if err := os.WriteFile(installed, []byte("one"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := receive(installed, sumOf("two"), strings.NewReader("tw")); err == nil || !strings.Contains(err.Error(), "checksum") {
		t.Errorf("half a program was taken: %v", err)
	}
	if err := swap(installed); err == nil {
		t.Error("a program that is not there was installed")
	}
	if got := content(t, installed); got != "one" {
		t.Errorf("after that %q is installed", got)
	}
	for _, step := range []struct{ next, before string }{
		{"two", "one"}, {"three", "two"},
		{"two", "two"}, // the way back: what it was started from stays
	} {
		if err := receive(installed, sumOf(step.next), strings.NewReader(step.next)); err != nil {
			t.Fatal(err)
		}
		if st, err := os.Stat(candidate(installed)); err != nil || st.Mode().Perm() != 0o755 {
			t.Errorf("the new program's mode: %v, %v", st.Mode(), err)
		}
		if err := swap(installed); err != nil {
			t.Fatal(err)
		}
		if now, was := content(t, installed), content(t, previous(installed)); now != step.next || was != step.before {
			t.Errorf("%q is installed and %q kept, want %q and %q", now, was, step.next, step.before)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(installed)); err != nil || len(left) != 2 {
		t.Errorf("there are %v, %v; want the program and the one before", left, err)
	}
}

// TestKeepInstalled: what a trial that fails falls back to is the program that
// runs, although an operator has replaced its file.
func TestKeepInstalled(t *testing.T) {
	installed := filepath.Join(t.TempDir(), "pgha")
	own, err := fileSum(ownImage)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"", "another"} {
		if text != "" {
			if err := os.WriteFile(installed, []byte(text), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		if err := keepInstalled(installed); err != nil {
			t.Fatal(err)
		}
		if sum, err := fileSum(installed); err != nil || sum != own {
			t.Errorf("with %q there, the program that runs is not installed: %v", text, err)
		}
	}
}

func TestInspectRefuses(t *testing.T) {
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho '{\"program\":\"pgha\",\"version\":\"v9\"}'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	// This program for the other architecture, as far as its header tells.
	own, err := os.ReadFile(ownImage)
	if err != nil {
		t.Fatal(err)
	}
	foreign, plain := filepath.Join(dir, "foreign"), filepath.Join(dir, "plain")
	if err := os.WriteFile(plain, own, 0o644); err != nil {
		t.Fatal(err)
	}
	own[18] ^= 0xff // e_machine
	if err := os.WriteFile(foreign, own, 0o755); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		filepath.Join(dir, "missing"): "no such file",
		dir:                           "is no program",
		script:                        "no program for Linux",
		foreign:                       "for this architecture",
		plain:                         "chmod +x",
		"/bin/true":                   "is no pgha",
		"/bin/false":                  "no pgha that works here",
	} {
		if _, _, err := Inspect(t.Context(), path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

func TestBegin(t *testing.T) {
	old := trial{ID: "one", Version: "v9.9.9", From: api.Version, Installed: "/x/pgha", PID: os.Getpid(), Started: time.Now().UTC()}
	gone := old
	gone.PID++
	installed := old
	installed.Version = api.Version
	failed := old
	failed.Failed = "before"
	replaced := failed
	replaced.From = "v0.0.1"
	for _, c := range []struct {
		name    string
		file    *trial
		env     string
		trial   bool
		failed  string // why
		news    bool
		removed bool
	}{
		{name: "none"},
		{name: "this image", file: &old, env: `{"installed":"/x/pgha","trial":"one"}`, trial: true},
		{name: "started by a service manager", file: &old, failed: "it ended before", news: true},
		{name: "another process", file: &gone, env: `{"installed":"/x/pgha","trial":"one"}`, failed: "it ended before", news: true},
		{name: "gave way", file: &old, env: `{"installed":"/x/pgha","why":"no etcd"}`, failed: "no etcd", news: true},
		{name: "failed earlier", file: &failed, failed: "before"},
		{name: "failed under a version that was replaced", file: &replaced, removed: true},
		{name: "was installed", file: &installed, removed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := config.Paths{Lib: t.TempDir()}
			if c.file != nil {
				if err := fsx.WriteJSON(p.Trial(), c.file, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if c.env != "" {
				t.Setenv(imageEnv, c.env)
			}
			im, err := Begin(t.Context(), p, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if im.guard != nil {
				im.guard.Stop()
			}
			if _, left := os.LookupEnv(imageEnv); left {
				t.Error("the next process would inherit what was handed over")
			}
			why := ""
			if im.failed != nil {
				why = im.failed.Failed
			}
			if (im.onTrial() != nil) != c.trial || !strings.HasPrefix(why, c.failed) || (why == "") != (c.failed == "") || im.news != c.news {
				t.Errorf("trial %v, failed %q, news %t", im.onTrial(), why, im.news)
			}
			if c.file == nil {
				return
			}
			var after trial
			err = fsx.ReadJSON(p.Trial(), &after)
			if c.removed != errors.Is(err, fs.ErrNotExist) || !c.removed && (err != nil || after.Failed != why) {
				t.Errorf("on disk: %+v, %v", after, err)
			}
		})
	}
}

func TestEndedTrialGivesWay(t *testing.T) {
	end := errors.New("etcd met a fatal error")
	begin := func() *Image {
		im := &Image{handed: handed{Installed: "/x/pgha"}, trial: &trial{ID: "one"}, guard: time.NewTimer(time.Hour)}
		t.Cleanup(func() { im.guard.Stop() })
		return im
	}
	var next *Reexec
	if err := begin().Ended(t.Context(), end); !errors.As(err, &next) || next.Path != "/x/pgha" || next.hand.Why != end.Error() {
		t.Errorf("a trial that ended by itself: %v", err)
	}
	im := begin()
	im.confirm()
	if err := im.Ended(t.Context(), end); !errors.Is(err, end) {
		t.Errorf("a version that has proved itself: %v", err)
	}
	if err := (&Image{}).Ended(t.Context(), end); !errors.Is(err, end) {
		t.Errorf("no trial: %v", err)
	}
}

// TestOverdueTrial: one that hangs is replaced, but not while it stops, which may take
// longer: the installed program would start the node again.
func TestOverdueTrial(t *testing.T) {
	im := &Image{handed: handed{Installed: "/x/pgha"}, trial: &trial{ID: "one"}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if next := im.overdue(ctx); next == nil || next.Path != "/x/pgha" {
		t.Errorf("a trial that hangs gives way to %v", next)
	}
	stop()
	if next := im.overdue(ctx); next != nil {
		t.Errorf("while it stops, it gives way to %v", next)
	}
}

func sumOf(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

func content(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
