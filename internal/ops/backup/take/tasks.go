package take

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// Tasks that run on a data node.
var (
	// StateTask returns a node's backup state.
	StateTask = node.Task[node.None, State]{Name: "backup-state", Timeout: 2 * time.Minute}
	// ProgressTask returns the running backup's progress without accessing the repository.
	ProgressTask = node.Task[node.None, Progress]{Name: "backup-progress", Timeout: 5 * time.Second}
	// BackupTask takes a backup and returns when it is complete.
	BackupTask = node.Task[Request, api.Backup]{Name: "make-backup"}
)

// State is a data node's backup state.
type State struct {
	On      bool `json:"on"`
	Running bool `json:"running,omitempty"`
	// AsksPrimary is true if the node can take backups as a replica. Every node reports it while backups are on.
	AsksPrimary bool         `json:"asks_primary,omitempty"`
	Size        int64        `json:"size,omitempty"` // of the database, in bytes
	Backups     []api.Backup `json:"backups,omitempty"`
	// Problem explains why the repository cannot be read, with a remedy.
	Problem string `json:"problem,omitempty"`
}

// Progress is the result of [ProgressTask].
type Progress struct {
	Done float64 `json:"done"` // from 0 to 1
	// Since identifies the node's current backup settings by their Since field.
	Since time.Time `json:"since,omitzero"`
}

// Request is the argument of [BackupTask].
type Request struct {
	Full bool `json:"full,omitempty"`
	// Routine means that no operator waits for the backup.
	Routine bool `json:"routine,omitzero"`
}

// runningBackup tracks the backup in progress on this node.
type runningBackup struct {
	exclusive sync.Mutex // held for the whole backup
	active    atomic.Bool

	mu       sync.Mutex
	progress float64
}

func (b *runningBackup) setProgress(done float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.progress = done
}

// IsRunning reports whether this node is taking a backup.
func (t *Taker) IsRunning() bool { return t.running.active.Load() }

// IsBusy reports whether this node would refuse another backup.
func (t *Taker) IsBusy() bool {
	if !t.running.exclusive.TryLock() {
		return true
	}
	t.running.exclusive.Unlock()
	return false
}

// SetProgress sets what [ProgressTask] reports, from 0 to 1.
func (t *Taker) SetProgress(done float64) { t.running.setProgress(done) }

// RegisterTasks registers this node's handlers for the backup tasks.
func (t *Taker) RegisterTasks() {
	StateTask.Register(t.n, func(ctx context.Context, _ node.None) (State, error) { return t.state(ctx) })
	ProgressTask.Register(t.n, func(context.Context, node.None) (Progress, error) {
		v, _ := t.settings.Get()
		t.running.mu.Lock()
		defer t.running.mu.Unlock()
		return Progress{Done: t.running.progress, Since: v.Since}, nil
	})
	BackupTask.Register(t.n, t.TakeBackup)
	releaseTask.Register(t.n, func(ctx context.Context, _ node.None) (installedRelease, error) {
		return installedRelease{pgbackrest.InstalledRelease(ctx)}, nil
	})
}

func (t *Taker) state(ctx context.Context) (State, error) {
	engine, repo := t.repos.Engine()
	if engine == nil {
		return State{}, nil
	}
	s := State{On: true, AsksPrimary: true}
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		s.Problem = err.Error()
		return s, nil
	}
	s.Running = info.Running || t.IsRunning() // which includes the retention after pgBackRest's backup
	for _, backup := range info.Backups {
		s.Backups = append(s.Backups, repository.ToAPIBackup(backup))
	}
	s.Size, err = t.repos.DatabaseSize(ctx)
	return s, err
}
