package backup

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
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

// Engine backs up the local PostgreSQL to a repository. [pgbackrest.Runner] implements it.
type Engine interface {
	Info(ctx context.Context) (pgbackrest.Info, error)
	Backup(ctx context.Context, repo int, full bool, progress pgbackrest.Progress) error
	Remove(ctx context.Context, repo int, label string) error
}

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	// User returns the PostgreSQL user.
	User func() *syscall.Credential
	// Command creates a process that runs as that user, in PostgreSQL's sandbox.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Executable is a path to pgha that the PostgreSQL user can run.
	Executable string
	// Install installs pgBackRest if it is missing.
	Install func(context.Context) error
	// Engine returns the backup engine and its repository number, or nil while backups are off. The default is pgBackRest.
	Engine func() (Engine, int)
	// FreeSpace returns the repository's free bytes, or a negative number if unknown.
	FreeSpace func() int64
	// DatabaseSize returns the size in bytes.
	DatabaseSize func(context.Context) (int64, error)
	// OlderClaims infers the claims of a node whose version declares none.
	OlderClaims func(ctx context.Context, n *node.Node, name string) []api.Claim
	// State returns the cluster's state and keys for the recovery bundle.
	State func(context.Context) ([]byte, error)
	// Generation returns this node's generation. ObserveGeneration receives a generation found in the repository and reports
	// whether it is superseded.
	Generation        func() selffence.Generation
	ObserveGeneration func(selffence.Generation) (superseded bool)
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
func (m *Manager) IsRunning() bool { return m.running.active.Load() }

// isBusy reports whether this node would refuse another backup.
func (m *Manager) isBusy() bool {
	if !m.running.exclusive.TryLock() {
		return true
	}
	m.running.exclusive.Unlock()
	return false
}

// setProgress sets what [ProgressTask] reports, from 0 to 1.
func (m *Manager) setProgress(done float64) { m.running.setProgress(done) }

// registerTasks registers this node's handlers for the backup tasks.
func (m *Manager) registerTasks() {
	StateTask.Register(m.n, func(ctx context.Context, _ node.None) (State, error) { return m.state(ctx) })
	ProgressTask.Register(m.n, func(context.Context, node.None) (Progress, error) {
		v, _ := m.settings.get()
		m.running.mu.Lock()
		defer m.running.mu.Unlock()
		return Progress{Done: m.running.progress, Since: v.Since}, nil
	})
	BackupTask.Register(m.n, m.takeBackup)
	releaseTask.Register(m.n, func(ctx context.Context, _ node.None) (installedRelease, error) {
		return installedRelease{pgbackrest.InstalledRelease(ctx)}, nil
	})
}

// registerEnableTasks registers this node's handlers for the tasks of pgha backup on.
func (m *Manager) registerEnableTasks() {
	ConnectTask.Register(m.n, m.connectRepo)
	IdentitySupportTask.Register(m.n, func(context.Context, node.None) (node.None, error) { return node.None{}, nil })
	ProbeTask.Register(m.n, m.probeRepo)
	CheckArchivingTask.Register(m.n, m.checkArchiving)
}

func (m *Manager) state(ctx context.Context) (State, error) {
	engine, repo := m.deps.Engine()
	if engine == nil {
		return State{}, nil
	}
	s := State{On: true, AsksPrimary: true}
	info, err := readRepoInfo(ctx, engine, repo)
	if err != nil {
		s.Problem = err.Error()
		return s, nil
	}
	s.Running = info.Running
	for _, backup := range info.Backups {
		s.Backups = append(s.Backups, toAPIBackup(backup))
	}
	s.Size, err = m.deps.DatabaseSize(ctx)
	return s, err
}

// readRepoInfo returns the engine's Info with the backups of one repository only.
func readRepoInfo(ctx context.Context, engine Engine, repo int) (pgbackrest.Info, error) {
	info, err := engine.Info(ctx)
	if err != nil {
		return info, err
	}
	for _, r := range info.Repos {
		if r.Number == repo && r.Problem != nil {
			return info, r.Problem
		}
	}
	var inRepo []pgbackrest.Backup
	for _, backup := range info.Backups {
		if backup.Repo == repo {
			inRepo = append(inRepo, backup)
		}
	}
	info.Backups = inRepo
	return info, nil
}

func toAPIBackup(b pgbackrest.Backup) api.Backup {
	return api.Backup{
		Label: b.Label, Full: b.Full, Started: b.Start, Ended: b.Stop, Timeline: b.From.Timeline,
		Size: b.Size, Stored: b.StoredSize, Needs: b.DependsOn, Damaged: b.Damaged, Suspect: b.Suspect, DamagedWAL: b.DamagedWAL,
	}
}

// takeBackup takes a backup on this host, if there is enough free space.
func (m *Manager) takeBackup(ctx context.Context, req Request) (api.Backup, error) {
	engine, repo := m.deps.Engine()
	if engine == nil {
		return api.Backup{}, cluster.Errorf(cluster.CodeConflict, "backups are off on %s", m.n.Config.Name)
	}
	if !m.running.exclusive.TryLock() {
		return api.Backup{}, cluster.Errorf(cluster.CodeConflict, "a backup is already running on %s: wait until it has finished",
			m.n.Config.Name)
	}
	defer m.running.exclusive.Unlock()
	m.running.active.Store(true)
	defer m.running.active.Store(false)
	m.running.setProgress(0)
	defer m.running.setProgress(0)
	if err := decideDating(readClocks(ctx, m.n), m.n.Config.Name, m.n.World().View.Leader); err != nil {
		return api.Backup{}, err
	}
	req.Full = req.Full || m.hasSuspectBase(ctx, engine, repo)
	databases := m.readDatabaseVersions(ctx)
	if err := m.backUpIfSpace(ctx, engine, repo, req); err != nil {
		return api.Backup{}, err
	}
	if err := m.checkCopiedDatabases(ctx, engine, repo, databases); err != nil {
		return api.Backup{}, fmt.Errorf("the backup is complete, but pgha could not check it, and has deleted no older one: %w", err)
	}
	after, err := m.applyRetention(ctx, engine, repo)
	if err != nil {
		return api.Backup{}, err
	}
	v, _ := m.settings.get()
	found, _ := m.readContents(ctx, engine, repo, after.remaining) // the scheduler reports errors and confirms gaps
	found.gaps = nil
	m.tryPublishStatus(ctx, m.buildStatus(ctx, engine, v, found))
	if len(after.listed) == 0 {
		return api.Backup{}, cluster.Errorf(cluster.CodeUnavailable,
			"the backup completed but is missing from the repository: another process deleted it")
	}
	last := m.markSuspects(after.listed)[len(after.listed)-1]
	m.recordDamagedSource(ctx, last)
	m.n.ProblemContext(ctx, api.CodeBackupState, m.storeBundle(ctx, engine, repo))
	if after.failure != nil {
		return api.Backup{}, cluster.Errorf(cluster.CodeConflict, "the backup %s is complete, but retention failed: %v",
			last.Label, after.failure)
	}
	return m.describe(ctx, engine, last), nil
}

// backUpIfSpace runs the engine's backup. It first deletes the oldest backup if the new one needs that space.
func (m *Manager) backUpIfSpace(ctx context.Context, engine Engine, repo int, req Request) error {
	size, err := m.deps.DatabaseSize(ctx)
	if err != nil {
		return err
	}
	before, claim, err := m.claimRoom(ctx, engine, repo, size, req.Full)
	if err != nil {
		return err
	}
	paced, stop := m.n.PaceWork(claim.Bind(ctx), decideShare(req, size, before))
	err = engine.Backup(paced, repo, req.Full, m.running.setProgress)
	stop()
	if err != nil && claim.Err() != nil {
		defer claim.Release()
		return errors.Join(claim.Err(), m.removeUnfinished(ctx, engine, repo))
	}
	claim.Release()
	asFull := Request{Full: true, Routine: req.Routine}
	if e, ok := errors.AsType[*pgbackrest.Error](err); ok && !req.Full && e.IsLabelRefused() {
		return m.backUpIfSpace(ctx, engine, repo, asFull) // an incremental label begins with that of its base, which no zone changes
	}
	if !req.Full && needsFullBackup(err, before) {
		m.n.Log.Warn("the incremental backup cannot read a block map of an earlier backup: taking a full backup", "err", err)
		return m.backUpIfSpace(ctx, engine, repo, asFull)
	}
	if err != nil {
		return explainRepoFull(err, m.deps.FreeSpace(), segmentSize(m.n.Config.Postgres.DataDir))
	}
	return nil
}

// claimRoom makes room for the next backup and claims it. It also returns the earlier backups.
func (m *Manager) claimRoom(ctx context.Context, engine Engine, repo int, size int64, full bool) ([]pgbackrest.Backup, *node.Claim, error) {
	m.deleteMu.Lock()
	defer m.deleteMu.Unlock()
	info, err := readRepoInfo(ctx, engine, repo)
	if err != nil {
		return nil, nil, err
	}
	need := spaceForBackup(size, info.Backups, full)
	_, err = m.planRoom(info.Backups, need, func(f deletionFacts) (deletion, error) {
		d, _, err := m.applyDeletion(ctx, engine, info.Backups, func() deletionFacts { return f })
		return d, err
	})
	if err != nil {
		return nil, nil, err
	}
	return info.Backups, m.n.Claim(api.Claim{What: "the running backup", Bytes: need, Dirs: m.localDirs(), Scratch: true}), nil
}

// predictRoom returns the labels of the full backups that [Manager.claimRoom] would delete for a full backup. It deletes nothing.
func (m *Manager) predictRoom(backups []pgbackrest.Backup, databaseSize int64) ([]string, error) {
	predict := func(f deletionFacts) (deletion, error) { return decideDeletion(f), nil }
	d, err := m.planRoom(backups, spaceForBackup(databaseSize, backups, true), predict)
	return d.fulls, err
}

// planRoom asks choose what to delete so that the repository has need bytes free. If only temporary files are in the way, it fails.
func (m *Manager) planRoom(backups []pgbackrest.Backup, need int64, choose func(deletionFacts) (deletion, error)) (deletion, error) {
	dir, _ := m.repoDir()
	copies := slices.DeleteFunc(m.scratchOnRepoDisk(), func(c api.Claim) bool { return !c.Reads })
	temporary := int64(diskuse.ListTemporary(m.n.Config.Postgres.DataDir, dir).Total())
	free := m.deps.FreeSpace()
	if free < 0 || free >= need {
		return deletion{}, nil
	}
	walBefore, err := m.measureWAL(backups)
	if err != nil {
		return deletion{}, err
	}
	f := deletionFacts{shortfall: need - free - temporary, walBefore: walBefore, repoScratch: copies}
	d, err := choose(m.withBackups(f, backups))
	switch {
	case err != nil, len(d.fulls) > 0:
		return d, err
	case d.keptFor != nil && d.keptFor.presumed:
		return d, cluster.Errorf(cluster.CodeConflict, "%s. Older backups are kept, because %s: start that node, or wait a day",
			noSpaceError(need, free), d.keptFor.describeUse())
	case d.keptFor != nil:
		return d, cluster.Errorf(cluster.CodeConflict,
			"%s. Older backups are kept because of %s: wait for its end, or delete a restored copy with pgha restore drop",
			noSpaceError(need, free), d.keptFor.Claim)
	}
	return d, noSpaceError(need, free)
}
