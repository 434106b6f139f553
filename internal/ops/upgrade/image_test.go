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

func TestStoreAndInstallCandidate(t *testing.T) {
	installed := filepath.Join(t.TempDir(), "pgha")
	if err := os.WriteFile(installed, []byte("one"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := storeCandidate(installed, sha256Hex("two"), strings.NewReader("tw")); err == nil ||
		!strings.Contains(err.Error(), "checksum") {
		t.Errorf("half a program was taken: %v", err)
	}
	if err := installCandidate(installed); err == nil {
		t.Error("a program that is not there was installed")
	}
	if got := readContent(t, installed); got != "one" {
		t.Errorf("after that %q is installed", got)
	}
	for _, step := range []struct{ next, before string }{
		{"two", "one"}, {"three", "two"},
		{"two", "two"}, // a downgrade keeps the file that it was started from
	} {
		if err := storeCandidate(installed, sha256Hex(step.next), strings.NewReader(step.next)); err != nil {
			t.Fatal(err)
		}
		if st, err := os.Stat(candidatePath(installed)); err != nil || st.Mode().Perm() != 0o755 {
			t.Errorf("the new program's mode: %v, %v", st.Mode(), err)
		}
		if err := installCandidate(installed); err != nil {
			t.Fatal(err)
		}
		if current, saved := readContent(t, installed), readContent(t, previousPath(installed)); current != step.next ||
			saved != step.before {
			t.Errorf("%q is installed and %q kept, want %q and %q", current, saved, step.next, step.before)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(installed)); err != nil || len(left) != 2 {
		t.Errorf("there are %v, %v; want the program and the one before", left, err)
	}
}

// A failed trial falls back to the running binary even if an operator has replaced its file.
func TestInstallRunningBinary(t *testing.T) {
	installed := filepath.Join(t.TempDir(), "pgha")
	self, err := fileSHA256(selfExe)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"", "another"} {
		if text != "" {
			if err := os.WriteFile(installed, []byte(text), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		if err := installRunningBinary(installed); err != nil {
			t.Fatal(err)
		}
		if sum, err := fileSHA256(installed); err != nil || sum != self {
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
	// Copy this binary and change the architecture in its ELF header.
	self, err := os.ReadFile(selfExe)
	if err != nil {
		t.Fatal(err)
	}
	foreign, plain := filepath.Join(dir, "foreign"), filepath.Join(dir, "plain")
	if err := os.WriteFile(plain, self, 0o644); err != nil {
		t.Fatal(err)
	}
	self[18] ^= 0xff // e_machine
	if err := os.WriteFile(foreign, self, 0o755); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		filepath.Join(dir, "missing"): "no such file",
		dir:                           "is not a regular file",
		script:                        "not a Linux executable",
		foreign:                       "for this architecture",
		plain:                         "chmod +x",
		"/bin/true":                   "is not a pgha binary",
		"/bin/false":                  "not a pgha binary that runs here",
	} {
		if _, _, err := Inspect(t.Context(), path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

func TestLoadImage(t *testing.T) {
	old := trial{ID: "one", Version: "v9.9.9", From: api.Version, Installed: "/x/pgha", PID: os.Getpid(), Started: time.Now().UTC()}
	otherProcess := old
	otherProcess.PID++
	installed := old
	installed.Version = api.Version
	failed := old
	failed.Failed = "before"
	replaced := failed
	replaced.From = "v0.0.1"
	for _, c := range []struct {
		name       string
		file       *trial
		env        string
		trial      bool
		failed     string // the reason
		newFailure bool
		removed    bool
	}{
		{name: "none"},
		{name: "this image", file: &old, env: `{"installed":"/x/pgha","trial":"one"}`, trial: true},
		{name: "started by a service manager", file: &old, failed: "it ended before", newFailure: true},
		{name: "another process", file: &otherProcess, env: `{"installed":"/x/pgha","trial":"one"}`,
			failed: "it ended before", newFailure: true},
		{name: "gave way", file: &old, env: `{"installed":"/x/pgha","why":"no etcd"}`, failed: "no etcd", newFailure: true},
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
			im, err := LoadImage(t.Context(), p, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if im.watchdog != nil {
				im.watchdog.Stop()
			}
			if _, left := os.LookupEnv(imageEnv); left {
				t.Error("the next process would inherit what was handed over")
			}
			reason := ""
			if im.failed != nil {
				reason = im.failed.Failed
			}
			if (im.activeTrial() != nil) != c.trial || !strings.HasPrefix(reason, c.failed) ||
				(reason == "") != (c.failed == "") || im.failureIsNew != c.newFailure {
				t.Errorf("trial %v, failed %q, news %t", im.activeTrial(), reason, im.failureIsNew)
			}
			if c.file == nil {
				return
			}
			var after trial
			err = fsx.ReadJSON(p.Trial(), &after)
			if c.removed != errors.Is(err, fs.ErrNotExist) || !c.removed && (err != nil || after.Failed != reason) {
				t.Errorf("on disk: %+v, %v", after, err)
			}
		})
	}
}

func TestExitedTrialRollsBack(t *testing.T) {
	exitErr := errors.New("etcd met a fatal error")
	newImage := func() *Image {
		im := &Image{execState: execState{Installed: "/x/pgha"}, trial: &trial{ID: "one"}, watchdog: time.NewTimer(time.Hour)}
		t.Cleanup(func() { im.watchdog.Stop() })
		return im
	}
	var next *Reexec
	if err := newImage().HandleExit(t.Context(), exitErr); !errors.As(err, &next) ||
		next.Path != "/x/pgha" || next.state.Reason != exitErr.Error() {
		t.Errorf("a trial that ended by itself: %v", err)
	}
	im := newImage()
	im.confirm()
	if err := im.HandleExit(t.Context(), exitErr); !errors.Is(err, exitErr) {
		t.Errorf("a version that has proved itself: %v", err)
	}
	if err := (&Image{}).HandleExit(t.Context(), exitErr); !errors.Is(err, exitErr) {
		t.Errorf("no trial: %v", err)
	}
}

// A hung trial is rolled back, but not during a slow shutdown: the installed binary would restart the node.
func TestHungTrialRollsBack(t *testing.T) {
	im := &Image{execState: execState{Installed: "/x/pgha"}, trial: &trial{ID: "one"}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if next := im.timeoutRollback(ctx); next == nil || next.Path != "/x/pgha" {
		t.Errorf("a trial that hangs gives way to %v", next)
	}
	stop()
	if next := im.timeoutRollback(ctx); next != nil {
		t.Errorf("while it stops, it gives way to %v", next)
	}
}

func sha256Hex(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

func readContent(t *testing.T, path string) string {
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
