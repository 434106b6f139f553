package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/programs"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// postmaster identifies one run of PostgreSQL.
type postmaster struct {
	PID     int    `json:"pid"`
	Started uint64 `json:"started"` // clock ticks since boot
}

func (k *Keeper) admissionFile() string { return filepath.Join(k.n.Paths.Run, "promotion.json") }

// persistAdmission records that PostgreSQL may be promoted. The record survives a daemon restart but not a reboot.
func (k *Keeper) persistAdmission() error {
	p := k.deps.Watcher.Latest()
	err := fsx.WriteJSON(k.admissionFile(), postmaster{p.PID, p.Started}, 0o600)
	if err == nil {
		return nil
	}
	// An empty file needs no free space, and applies to any postmaster.
	if emptyErr := os.WriteFile(k.admissionFile(), nil, 0o600); emptyErr != nil {
		return errors.Join(err, emptyErr)
	}
	return nil
}

// lastPrimaryFile returns the file that identifies the postmaster last seen as a primary. Demotion requires a new postmaster, so
// a restarted daemon can rely on the file if it cannot connect because all slots are taken or its role may not log in.
func (k *Keeper) lastPrimaryFile() string { return filepath.Join(k.n.Paths.Run, "served.json") }

func (k *Keeper) saveLastPrimary(p postmaster) {
	_ = os.Remove(k.admissionFile()) // the promotion is over, and an empty file would admit any later postmaster
	if err := fsx.WriteJSON(k.lastPrimaryFile(), p, 0o600); err != nil {
		k.n.Log.Warn("cannot record the primary's postmaster for the next daemon", "err", err)
	}
}

func (k *Keeper) loadLastPrimary() (p postmaster) {
	if err := fsx.ReadJSON(k.lastPrimaryFile(), &p); err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.n.Log.Warn("cannot read the record of the primary's postmaster", "err", err)
	}
	return p
}

// hasPendingAdmission reports whether an earlier daemon admitted a promotion of the running postmaster. When in doubt it returns true.
func (k *Keeper) hasPendingAdmission() bool {
	var p postmaster
	if err := fsx.ReadJSON(k.admissionFile(), &p); err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	running, err := postgres.IsRunning(p.PID, p.Started)
	return err != nil || running
}

func hookSocket(p config.Paths) string { return filepath.Join(p.Run, "hook.sock") }

func hookScript(p config.Paths) string { return filepath.Join(p.PatroniDir(), "hook.py") }

// promoteHookTimeout is how long Patroni waits for admission: the longest write lease plus the time to take over.
const promoteHookTimeout = restartLeaseTTL + 30*time.Second

// stopHookTimeout is how long Patroni waits at most before stopping PostgreSQL; see [Keeper.quiesce].
const stopHookTimeout = maxHold + switchover.HoldTimeout

// InstallHooks writes the hook script and returns the commands for Patroni to run.
func InstallHooks(p config.Paths) (programs.Hooks, error) {
	if err := fsx.WriteIfChanged(hookScript(p), patroni.Hook(), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return programs.Hooks{}, err
	}
	path, args, err := patroni.Interpreter(patroni.BinaryPath)
	if err != nil {
		return programs.Hooks{}, err
	}
	// -I and -S skip site packages, which only slow down startup.
	argv := append(append([]string{path}, args...), "-IS", hookScript(p), hookSocket(p))
	command := func(timeout time.Duration, event string) string {
		return strings.Join(append(slices.Clone(argv), fmt.Sprint(timeout.Seconds()), event), " ")
	}
	return programs.Hooks{PrePromote: command(promoteHookTimeout, "promote"), BeforeStop: command(stopHookTimeout, "stop")}, nil
}

// serveHook serves the requests that Patroni makes before each promotion and stop, on a dedicated socket owned by the PostgreSQL user.
func (k *Keeper) serveHook(ctx context.Context) error {
	path := hookSocket(k.n.Paths)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	u := k.deps.Owners.Postgres
	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, int(u.UID), int(u.GID))); err != nil {
		return fmt.Errorf("give socket to Patroni: %w", err)
	}
	var lastRefusal atomic.Value // avoids logging each of Patroni's retries
	lastRefusal.Store("")
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/admit", func(w http.ResponseWriter, r *http.Request) {
		// Wait only briefly: Patroni's hook repeats the request, and so never acts on an old answer.
		waitCtx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		poll.Holds(waitCtx, 20*time.Millisecond, 0, k.deps.EtcdVerified) // waits only right after startup
		err := k.Gate.Admit(waitCtx)
		if err == nil && !k.deps.EtcdVerified() {
			err = errors.New(reasonEtcdUnverified)
		}
		if err != nil {
			if lastRefusal.Swap(err.Error()) != err.Error() {
				k.n.Log.Info("PostgreSQL may not be promoted yet", "why", err)
			}
			err = &cluster.Error{Code: cluster.CodeConflict, Message: err.Error()}
		} else {
			lastRefusal.Store("")
			k.deps.Backups.RearchiveBeforePromotion()
			k.n.Log.Info("PostgreSQL may be promoted")
			go k.unblockPromotion(ctx)
		}
		api.Reply(w, struct{}{}, err)
	})
	mux.HandleFunc("GET /v1/watermark", k.serveWatermark)
	mux.HandleFunc("GET /v1/wal", k.serveWALCheck)
	mux.HandleFunc("GET /v1/rewind", k.serveRewindCheck)
	mux.HandleFunc("GET /v1/replay", k.serveReplayCheck)
	mux.HandleFunc("POST /v1/stop", func(w http.ResponseWriter, r *http.Request) {
		api.Reply(w, struct{}{}, k.PrepareShutdown(r.Context())) // PostgreSQL stops once this handler replies
	})
	return api.Serve(ctx, l, mux, k.deps.Log)
}

// PrepareShutdown ends the work that would delay the shutdown of PostgreSQL, which must follow. It logs its error.
func (k *Keeper) PrepareShutdown(ctx context.Context) error {
	err := k.beforeStop(ctx)
	k.deps.Backups.UnblockShutdown()
	if err != nil {
		k.n.Log.Warn("clients may see errors while PostgreSQL stops", "err", err)
	}
	return err
}
