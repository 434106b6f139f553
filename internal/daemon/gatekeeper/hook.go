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
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// postmaster is one run of PostgreSQL.
type postmaster struct {
	PID     int    `json:"pid"`
	Started uint64 `json:"started"` // clock ticks since boot
}

func (g *Keeper) permissionFile() string { return filepath.Join(g.n.Paths.Run, "promotion.json") }

// permit notes that PostgreSQL may be promoted from now on. It outlives the
// daemon, not the host.
func (g *Keeper) permit() error {
	p := g.host.Watcher.Latest()
	err := fsx.WriteJSON(g.permissionFile(), postmaster{p.PID, p.Started}, 0o600)
	if err == nil {
		return nil
	}
	// An empty file needs no room, and says the same of whatever runs.
	if empty := os.WriteFile(g.permissionFile(), nil, 0o600); empty != nil {
		return errors.Join(err, empty)
	}
	return nil
}

// servedFile notes which PostgreSQL was seen to take writes. It never becomes a replica
// without a new postmaster, so that this holds when pgha is started again and cannot ask it:
// because all connections are taken, or its role may not log in.
func (g *Keeper) servedFile() string { return filepath.Join(g.n.Paths.Run, "served.json") }

func (g *Keeper) noteServed(p postmaster) {
	_ = os.Remove(g.permissionFile()) // it was used; what is left counts as good for any
	if err := fsx.WriteJSON(g.servedFile(), p, 0o600); err != nil {
		g.n.Log.Warn("cannot note which PostgreSQL takes writes, for the next daemon", "err", err)
	}
}

func (g *Keeper) served() (p postmaster) {
	if err := fsx.ReadJSON(g.servedFile(), &p); err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.n.Log.Warn("cannot read which PostgreSQL took writes", "err", err)
	}
	return p
}

// permitted says whether an earlier daemon has allowed a promotion to the
// postmaster that still runs. In doubt it has.
func (g *Keeper) permitted() bool {
	var p postmaster
	if err := fsx.ReadJSON(g.permissionFile(), &p); err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	runs, err := postgres.Runs(p.PID, p.Started)
	return err != nil || runs
}

func hookSocket(p config.Paths) string { return filepath.Join(p.Run, "hook.sock") }

func hookScript(p config.Paths) string { return filepath.Join(p.PatroniDir(), "hook.py") }

// hookTimeout is for how long Patroni waits before a promotion: the longest
// promise that an owner may have made, and the time to take over.
const hookTimeout = restartPromise + 30*time.Second

// stopTimeout is for how long Patroni waits before it stops PostgreSQL, if the
// daemon does not end it before: see [Keeper.quiesce].
const stopTimeout = longestHold + switchover.HeldFor

// Hooks writes the hook and returns the commands that Patroni runs.
func Hooks(p config.Paths) (programs.Hooks, error) {
	if err := fsx.WriteIfChanged(hookScript(p), patroni.Hook(), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return programs.Hooks{}, err
	}
	path, args, err := patroni.Interpreter(patroni.Program)
	if err != nil {
		return programs.Hooks{}, err
	}
	// -I and -S: what others have installed for Python only takes time to load.
	words := append(append([]string{path}, args...), "-IS", hookScript(p), hookSocket(p))
	command := func(patience time.Duration, moment string) string {
		return strings.Join(append(slices.Clone(words), fmt.Sprint(patience.Seconds()), moment), " ")
	}
	return programs.Hooks{PrePromote: command(hookTimeout, "promote"), BeforeStop: command(stopTimeout, "stop")}, nil
}

// serveHook answers Patroni, which asks before each promotion and each stop. Its
// socket is for PostgreSQL's user and does nothing else.
func (g *Keeper) serveHook(ctx context.Context) error {
	path := hookSocket(g.n.Paths)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	u := g.host.Owners.Postgres
	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, int(u.UID), int(u.GID))); err != nil {
		return fmt.Errorf("give socket to Patroni: %w", err)
	}
	var refused atomic.Value // why, as it was last logged: Patroni asks again and again
	refused.Store("")
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/admit", func(w http.ResponseWriter, r *http.Request) {
		// The hook asks again, so that it never acts on an old answer.
		wait, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		for !g.host.Compared() && node.Sleep(wait, 20*time.Millisecond) { // right after a start alone
		}
		err := g.Gate.Admit(wait)
		if err == nil && !g.host.Compared() {
			err = errors.New(notCompared)
		}
		if err != nil {
			if refused.Swap(err.Error()) != err.Error() {
				g.n.Log.Info("PostgreSQL may not be promoted yet", "why", err)
			}
			err = &cluster.Error{Code: cluster.CodeConflict, Message: err.Error()}
		} else {
			refused.Store("")
			g.host.Succeed()
			g.n.Log.Info("PostgreSQL may be promoted")
			go g.unblockPromotion(ctx)
		}
		api.Reply(w, struct{}{}, err)
	})
	mux.HandleFunc("GET /v1/watermark", g.serveWatermark)
	mux.HandleFunc("GET /v1/wal", g.serveWALCheck)
	mux.HandleFunc("POST /v1/stop", func(w http.ResponseWriter, r *http.Request) {
		err := g.beforeStop(r.Context())
		g.host.LetStop() // PostgreSQL stops when this has answered
		if err != nil {
			g.n.Log.Warn("clients may see errors, as PostgreSQL stops", "err", err)
		}
		api.Reply(w, struct{}{}, err)
	})
	return api.Serve(ctx, l, mux, g.host.Log)
}
