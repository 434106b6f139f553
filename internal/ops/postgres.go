package ops

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync"

	"pgha/internal/base/stall"
	"pgha/internal/node/programs"
	"pgha/supervisor"
)

// LocalPostgres controls this node's Patroni and PostgreSQL. [programs.Manager] implements it and documents the methods.
type LocalPostgres interface {
	DatabaseUser() supervisor.User
	DatabaseCommand(ctx context.Context, path string, args ...string) *exec.Cmd
	IsDatabaseRunning() bool
	StopDatabase(context.Context) error
	StopPatroni(context.Context) error
	CheckMounted() error
	CheckMovable() error
	PatroniVersion() string
	CheckPatroni(context.Context) error
	InstallPackages(ctx context.Context, names ...string) error
	RemovePackages(ctx context.Context, names ...string) error
}

// Downtime keeps this node's Patroni and PostgreSQL stopped during a restore or a major upgrade.
// The caller must confirm the phase with a quorum read before a stop: a stale phase must not stop a server that serves clients.
type Downtime struct {
	Postgres LocalPostgres
	Holds    *programs.Holds
	Reason   func() string // shown while Patroni is held
	// Stopping is locked during a stop, and while the caller runs a server that StopInBackground must not stop.
	Stopping sync.Mutex

	mu      sync.Mutex
	release func() // nil unless Patroni is held
	down    bool
}

// Hold prevents Patroni from starting until Release. With down, a stopped PostgreSQL is not treated as a crash.
func (d *Downtime) Hold(down bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.release != nil && d.down == down {
		return
	}
	previous := d.release
	d.release, d.down = d.Holds.HoldPatroni(down, d.Reason), down
	if previous != nil {
		previous() // only now, so that Patroni cannot start between the two holds
	}
}

// Held reports whether a Hold is in effect.
func (d *Downtime) Held() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.release != nil
}

// Release allows Patroni to start again. It is idempotent.
func (d *Downtime) Release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.release != nil {
		d.release()
		d.release = nil
	}
}

// StopInBackground stops Patroni and PostgreSQL without blocking the reconciler, then calls done.
// It does nothing while Stopping is locked.
func (d *Downtime) StopInBackground(ctx context.Context, done func(error)) {
	if !d.Stopping.TryLock() {
		return
	}
	go func() {
		defer d.Stopping.Unlock()
		ctx, cancel := stall.WithLimit(ctx, HaltStallLimit)
		defer cancel()
		done(d.Postgres.StopDatabase(ctx))
	}()
}

// StopLocked stops Patroni and PostgreSQL and verifies that neither runs. The caller must have locked Stopping.
func (d *Downtime) StopLocked(ctx context.Context, nodeName string) error {
	if err := d.Postgres.StopDatabase(ctx); err != nil {
		return fmt.Errorf("stop PostgreSQL on %s: %w", nodeName, err)
	}
	if d.Postgres.IsDatabaseRunning() {
		return errors.New("PostgreSQL still runs on " + nodeName)
	}
	return nil
}
