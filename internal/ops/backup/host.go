package backup

import (
	"context"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
)

// What a node does on its host.
var (
	// StateTask tells what a node has of backups.
	StateTask = node.Task[node.None, State]{Name: "backup-state", Limit: 2 * time.Minute}
	// ProgressTask tells how far a backup is. It asks no store.
	ProgressTask = node.Task[node.None, Progress]{Name: "backup-progress", Limit: 5 * time.Second}
	// MakeTask makes a backup, and ends when it is whole.
	MakeTask = node.Task[MakeRequest, api.Backup]{Name: "make-backup"}
)

// State is what a data node has of backups.
type State struct {
	On      bool `json:"on"`
	Running bool `json:"running,omitempty"`
	// AsksPrimary says that it can make them as a replica.
	AsksPrimary bool         `json:"asks_primary,omitempty"`
	Size        int64        `json:"size,omitempty"` // of the database, in bytes
	Backups     []api.Backup `json:"backups,omitempty"`
	// Problem is why the store cannot be read, and what to do.
	Problem string `json:"problem,omitempty"`
}

// Progress is how far a backup is.
type Progress struct {
	Done float64 `json:"done"` // from 0 to 1
	// Since tells by which settings the node goes: theirs is the same.
	Since time.Time `json:"since,omitzero"`
}

// MakeRequest says which backup to make.
type MakeRequest struct {
	Full bool `json:"full,omitempty"`
}

// Engine copies the PostgreSQL of this host to a store. [pgbackrest.Runner] does.
type Engine interface {
	Info(ctx context.Context) (pgbackrest.Info, error)
	Backup(ctx context.Context, repo int, full bool, progress pgbackrest.Progress) error
	Remove(ctx context.Context, repo int, label string) error
}

// Host is what only the daemon of this node can say or do.
type Host struct {
	// User is PostgreSQL's.
	User func() *syscall.Credential
	// Command is a program that runs as that user, as confined as PostgreSQL.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Program is this one, which PostgreSQL's user can run.
	Program string
	// Install installs pgBackRest where it is missing.
	Install func(context.Context) error
	// Settings are those of [Backups.Settings] if this is nil.
	Settings func() Settings
	// Engine is what makes backups, and the number of the repository to which it does;
	// nil while they are off. If the function is nil, it is pgBackRest.
	Engine func() (Engine, int)
	// AsksPrimary says that the engine reaches the PostgreSQL of another host.
	AsksPrimary bool
	// Free is how many bytes the repository has room for; below zero: nobody can tell.
	Free func() int64
	// Size is that of the database.
	Size func(context.Context) (int64, error)
	// State is the cluster's, with all that opens it, for the recovery bundle.
	State func(context.Context) ([]byte, error)
	// Generation is the cluster's, as this node knows it; Heard is told of the one that has
	// made the newest backup, and says whether that was replaced.
	Generation func() selffence.Generation
	Heard      func(selffence.Generation) (past bool)
}

// making is the backup that this node makes.
type making struct {
	turn sync.Mutex // held by who makes one

	mu   sync.Mutex
	done float64
}

func (m *making) note(done float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done = done
}

// Serve has this node make backups for others.
func (b *Backups) Serve() {
	StateTask.Serve(b.n, func(ctx context.Context, _ node.None) (State, error) { return b.state(ctx) })
	ProgressTask.Serve(b.n, func(context.Context, node.None) (Progress, error) {
		v, _ := b.stored.get()
		b.made.mu.Lock()
		defer b.made.mu.Unlock()
		return Progress{Done: b.made.done, Since: v.Since}, nil
	})
	MakeTask.Serve(b.n, b.make)
	TryTask.Serve(b.n, b.try)
	ProveTask.Serve(b.n, b.prove)
	CheckTask.Serve(b.n, b.check)
}

func (b *Backups) state(ctx context.Context) (State, error) {
	engine, repo := b.host.Engine()
	if engine == nil {
		return State{}, nil
	}
	s := State{On: true, AsksPrimary: b.host.AsksPrimary}
	info, err := read(ctx, engine, repo)
	if err != nil {
		s.Problem = err.Error()
		return s, nil
	}
	s.Running = info.Running
	for _, made := range info.Backups {
		s.Backups = append(s.Backups, shown(made))
	}
	s.Size, err = b.host.Size(ctx)
	return s, err
}

// read asks for the backups of one repository.
func read(ctx context.Context, engine Engine, repo int) (pgbackrest.Info, error) {
	info, err := engine.Info(ctx)
	if err != nil {
		return info, err
	}
	for _, r := range info.Repos {
		if r.Number == repo && r.Problem != nil {
			return info, r.Problem
		}
	}
	var here []pgbackrest.Backup
	for _, made := range info.Backups {
		if made.Repo == repo {
			here = append(here, made)
		}
	}
	info.Backups = here
	return info, nil
}

func shown(b pgbackrest.Backup) api.Backup {
	return api.Backup{
		Label: b.Label, Full: b.Full, Started: b.Start, Ended: b.Stop, Timeline: b.From.Timeline,
		Size: b.Size, Stored: b.Stored, Needs: b.Needs, Damaged: b.Damaged,
	}
}

// make makes a backup on this host, where there is room for it.
func (b *Backups) make(ctx context.Context, req MakeRequest) (api.Backup, error) {
	engine, repo := b.host.Engine()
	if engine == nil {
		return api.Backup{}, cluster.Refusal(cluster.CodeConflict, "backups are off on %s", b.n.Config.Name)
	}
	if !b.made.turn.TryLock() {
		return api.Backup{}, cluster.Refusal(cluster.CodeConflict, "a backup runs on %s already: wait until it has ended", b.n.Config.Name)
	}
	defer b.made.turn.Unlock()
	b.made.note(0)
	defer b.made.note(0)
	before, err := read(ctx, engine, repo)
	if err != nil {
		return api.Backup{}, err
	}
	size, err := b.host.Size(ctx)
	if err != nil {
		return api.Backup{}, err
	}
	remove, err := decideRoom(b.host.Free(), size, before.Backups, req.Full)
	if err != nil {
		return api.Backup{}, err
	}
	if remove != "" {
		b.n.Log.Warn("there is no room for another backup: the oldest one gives way", "backup", remove)
		if err := engine.Remove(ctx, repo, remove); err != nil {
			return api.Backup{}, err
		}
	}
	if err := engine.Backup(ctx, repo, req.Full, b.made.note); err != nil {
		return api.Backup{}, forWantOfRoom(err, b.host.Free(), segmentSize(b.n.Config.Postgres.DataDir))
	}
	after, err := read(ctx, engine, repo)
	if err != nil {
		return api.Backup{}, err
	}
	v, _ := b.stored.get()
	found, _ := b.readContents(ctx, engine, repo, after.Backups) // the scheduler reports errors and confirms gaps
	found.gaps = nil
	b.show(ctx, b.survey(ctx, engine, v, found))
	if len(after.Backups) == 0 {
		return api.Backup{}, cluster.Refusal(cluster.CodeUnavailable, "the backup was made, and is not in the store: somebody has removed it")
	}
	last := after.Backups[len(after.Backups)-1]
	b.n.PartProblem(ctx, api.CodeBackupState, b.storeBundle(ctx, engine, repo))
	return b.describe(ctx, engine, last), nil
}
