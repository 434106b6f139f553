package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
)

const (
	// imageEnv carries the execState across an exec.
	imageEnv = "PGHA_IMAGE"
	// selfExe is the running binary, even if its file was replaced.
	selfExe = "/proc/self/exe"

	// trialTimeout is how long a new version has to become healthy.
	trialTimeout = time.Minute
	// trialShutdownTimeout is the additional time for a clean shutdown before a forced rollback.
	trialShutdownTimeout = 20 * time.Second
)

// execState is passed to the next binary in the same process.
type execState struct {
	// Installed is the path that the service manager starts. A different binary runs during a trial.
	Installed string `json:"installed"`
	// Trial is the trial ID if the next binary is on trial.
	Trial string `json:"trial,omitempty"`
	// Reason explains an unplanned exec.
	Reason string `json:"why,omitempty"`
	// Stop is set if a stop signal arrived too late for the previous binary.
	Stop bool `json:"stop,omitempty"`
	// Replica is set if the gate was last opened in the kernel for a replica, and not since for an owner.
	Replica bool `json:"replica,omitempty"`
}

// Image is the running process image, with any state inherited across an exec.
type Image struct {
	execState
	reexecuted   bool // another image ran in this process before
	log          *slog.Logger
	trial        *trial      // this image is on trial
	failed       *trial      // the last trial, if it failed
	failureIsNew bool        // not reported yet
	watchdog     *time.Timer // rolls back a hung trial

	mu        sync.Mutex
	confirmed bool
}

// trial records the trial run of a new version. It is on disk from before the exec until the version is confirmed.
type trial struct {
	ID        string    `json:"id"`
	Version   string    `json:"version"`
	From      string    `json:"from"` // the previous version
	Actor     string    `json:"actor"`
	Installed string    `json:"installed"`
	PID       int       `json:"pid"`
	Started   time.Time `json:"started"`
	// Before is the health that the node must regain.
	Before health `json:"before"`
	// Failed is the failure reason, or "" while the trial runs.
	Failed   string    `json:"failed,omitempty"`
	FailedAt time.Time `json:"failed_at,omitzero"`
}

// candidatePath is next to the installed binary, so that a rename installs it.
func candidatePath(installed string) string { return installed + ".new" }

// previousPath is where the replaced binary is kept.
func previousPath(installed string) string { return installed + ".previous" }

// LoadImage reads the inherited state and the trial record. Call it once, before the daemon is opened, with the process's
// context. A recorded trial has failed unless this process is running it; if it is, a watchdog rolls it back when it neither
// becomes healthy nor exits in time.
func LoadImage(ctx context.Context, p config.Paths, log *slog.Logger) (*Image, error) {
	im := &Image{log: log.With("component", "pgha")}
	if text, ok := os.LookupEnv(imageEnv); ok {
		if err := errors.Join(json.Unmarshal([]byte(text), &im.execState), os.Unsetenv(imageEnv)); err != nil {
			return nil, fmt.Errorf("read %s: %w", imageEnv, err)
		}
		im.reexecuted = true
	}
	if im.Installed == "" {
		path, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find this program's path: %w", err)
		}
		im.Installed = path
	}
	if im.Stop {
		// Raise the signal again so that it is handled normally.
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return nil, fmt.Errorf("repeat the signal to stop: %w", err)
		}
	}
	return im, im.readTrial(ctx, p)
}

func (im *Image) readTrial(ctx context.Context, p config.Paths) error {
	var t trial
	err := fsx.ReadJSON(p.Trial(), &t)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read trial of a new version (remove %s if there is none under way): %w", p.Trial(), err)
	}
	switch {
	case t.Failed != "" && t.From != api.Version:
		return removeTrialFile(p) // the version that it rolled back to has been replaced
	case t.Failed != "":
		im.failed = &t
	case im.reexecuted && im.Trial == t.ID && t.PID == os.Getpid():
		im.trial = &t
		im.watchdog = time.AfterFunc(trialTimeout+trialShutdownTimeout, func() {
			if next := im.timeoutRollback(ctx); next != nil {
				im.log.Error("the new version has failed", "version", t.Version, "err", next.Exec(ctx))
			}
		})
	case t.Version == api.Version:
		return removeTrialFile(p) // installed, but exited before removing the record
	default:
		t.Failed, t.FailedAt = cmp.Or(im.Reason, "it ended before passing its health check"), time.Now().UTC()
		im.failed, im.failureIsNew = &t, true
		im.log.Error("the new version has failed; rolled back to the previous version", "version", t.Version, "why", t.Failed)
		return fsx.WriteJSON(p.Trial(), t, 0o600)
	}
	return nil
}

// HandleExit maps the daemon's exit error to the process's. An unrequested exit during a trial becomes a [Reexec] of the
// installed binary. ctx is the process's context.
func (im *Image) HandleExit(ctx context.Context, err error) error {
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.trial == nil || im.confirmed {
		return err
	}
	im.watchdog.Stop()
	var next *Reexec
	if errors.As(err, &next) || ctx.Err() != nil {
		return err
	}
	reason := "it exited unexpectedly"
	if err != nil {
		reason = err.Error()
	}
	return im.rollback(reason)
}

// timeoutRollback returns the rollback for a hung trial, or nil during shutdown.
func (im *Image) timeoutRollback(ctx context.Context) *Reexec {
	if ctx.Err() != nil {
		return nil // the installed binary would restart the node
	}
	return im.rollback("it neither became healthy in time nor exited")
}

// rollback returns a Reexec of the installed binary.
func (im *Image) rollback(reason string) *Reexec {
	return &Reexec{Path: im.Installed, state: execState{Installed: im.Installed, Reason: reason}}
}

// activeTrial returns this image's unconfirmed trial, or nil.
func (im *Image) activeTrial() *trial {
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.confirmed {
		return nil
	}
	return im.trial
}

// OnTrial reports whether this version runs on trial, and so is not installed yet.
func (im *Image) OnTrial() bool { return im.activeTrial() != nil }

// confirm marks the trial as successful.
func (im *Image) confirm() {
	im.mu.Lock()
	defer im.mu.Unlock()
	im.confirmed = true
	im.watchdog.Stop()
}

// Reexec is the error that the daemon's Run returns to request an exec. The caller must then call Exec.
type Reexec struct {
	Path  string // the binary to run
	state execState
	// GateWasReplica tells the next binary that the gate was last opened in replica mode.
	GateWasReplica bool
}

// Error implements error.
func (r *Reexec) Error() string { return "run " + r.Path + " in this process" }

// Exec replaces the process image and returns only on failure. If ctx, the process's context, is done, the next binary stops immediately.
func (r *Reexec) Exec(ctx context.Context) error {
	h := r.state
	h.Stop = ctx.Err() != nil
	h.Replica = r.GateWasReplica
	err := execImage(r.Path, h)
	// Fall back to the current binary.
	h.Trial, h.Reason = "", "it cannot be executed: "+err.Error()
	return errors.Join(fmt.Errorf("run %s in this process: %w", r.Path, err), execImage(selfExe, h))
}

func execImage(path string, h execState) error {
	text, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("encode image: %w", err)
	}
	env := slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, imageEnv+"=") })
	// Go opens files close-on-exec, so only the standard streams survive and all locks are released.
	return syscall.Exec(path, []string{h.Installed, "run"}, append(env, imageEnv+"="+string(text)))
}

// Report describes the trial. It returns nil if t is nil.
func (t *trial) Report() *api.UpgradeReport {
	if t == nil {
		return nil
	}
	return &api.UpgradeReport{ID: t.ID, Version: t.Version, From: t.From, Started: t.Started, Failed: t.Failed}
}

// Report describes the active trial, or else the last failed trial, or returns nil.
func (im *Image) Report() *api.UpgradeReport {
	if t := im.activeTrial(); t != nil {
		return t.Report()
	}
	return im.failed.Report()
}

// health is the node state that a new version must preserve.
type health struct {
	Problems   []string       `json:"problems,omitempty"` // component names
	Children   map[string]int `json:"children,omitempty"` // PIDs of running processes
	Postgres   string         `json:"postgres,omitempty"` // primary, replica or "" for none
	Postmaster int            `json:"postmaster,omitempty"`
}

// installCandidate atomically replaces the installed binary with the candidate and keeps the old binary.
func installCandidate(installed string) error {
	// A downgrade may be started from the saved binary, and a retry must find that file unchanged.
	if !sameContent(candidatePath(installed), previousPath(installed)) {
		if err := savePrevious(installed); err != nil {
			return fmt.Errorf("save the previous binary: %w", err)
		}
	}
	if err := os.Rename(candidatePath(installed), installed); err != nil {
		return fmt.Errorf("install the new binary: %w", err)
	}
	return fsx.SyncDir(filepath.Dir(installed))
}

func savePrevious(installed string) error {
	tmp := previousPath(installed) + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove leftover: %w", err)
	}
	err := os.Link(installed, tmp)
	if err == nil {
		err = os.Rename(tmp, previousPath(installed))
	}
	if errors.Is(err, fs.ErrPermission) { // a witness lacks the capability to link a file that root does not own
		err = copyBinary(installed, previousPath(installed))
	}
	return err
}

// sameContent reports whether both files exist and are identical.
func sameContent(a, b string) bool {
	sumA, err := fileSHA256(a)
	if err != nil {
		return false
	}
	sumB, err := fileSHA256(b)
	return err == nil && sumA == sumB
}

func removeTrialFile(p config.Paths) error {
	if err := os.Remove(p.Trial()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove trial: %w", err)
	}
	return fsx.SyncDir(p.Lib)
}
