package restore

import (
	"context"
	"sync/atomic"

	"pgha/internal/ops"
	"pgha/supervisor"
)

// fakePostgres reports each stop on the channel stopped.
type fakePostgres struct {
	ops.LocalPostgres
	running atomic.Bool
	stopped chan struct{}
}

func (*fakePostgres) DatabaseUser() supervisor.User { return supervisor.User{} }
func (*fakePostgres) CheckMounted() error           { return nil }
func (*fakePostgres) CheckMovable() error           { return nil }
func (f *fakePostgres) IsDatabaseRunning() bool     { return f.running.Load() }

func (f *fakePostgres) StopDatabase(context.Context) error {
	f.running.Store(false)
	f.stopped <- struct{}{}
	return nil
}
