// Package backup manages database backups and WAL archiving. It schedules backups, chooses the node that takes them, guards free
// space, and archives the WAL that a lost primary left unarchived.
//
// Invariants:
//
//   - A backup holds no cluster lock, so it never delays a failover or switchover.
//   - [decideDeletion] decides every deletion of a backup or of WAL. The last good full backup of the current timeline is never
//     deleted, nor is a backup that a restore has claimed.
package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
)

// Manager runs one node's share of the cluster's backups and WAL archiving.
type Manager struct {
	n        *node.Node
	deps     Deps
	running  runningBackup
	settings settingsCache
	sas      sasCache

	tablespaces tablespaceLog

	startedAt  time.Time // daemon start
	readiness  repoReadiness
	room       repoRoom
	stall      archiveStall
	joinTokens joinTokens
	prepareMu  sync.Mutex // held while creating a node-local repository
	probeMu    sync.Mutex // held while a repository is tested
	deleteMu   sync.Mutex // held while backups are chosen for deletion and deleted
	// reclaimHasFailed limits a lasting failure to one event. deleteMu guards it.
	reclaimHasFailed bool
	installing       atomic.Bool
	blockedUntil     atomic.Int64 // archiving is blocked until this long after startedAt; see UnblockShutdown
}

// New returns a Manager. It starts no background work.
func New(n *node.Node, deps Deps) *Manager {
	m := &Manager{n: n, deps: deps, startedAt: time.Now(), joinTokens: joinTokens{}}
	if deps.Engine == nil {
		m.deps.Engine, m.deps.FreeSpace = m.engine, m.freeSpace
	}
	return m
}

// observe collects the cluster state that a backup depends on.
func (m *Manager) observe(ctx context.Context, n *node.Node) (observation, error) {
	h, _, err := switchover.Observe(ctx, n)
	o := observation{Observation: h, nodes: map[string]State{}}
	if err != nil {
		return o, err
	}
	o.restoring, o.clocks = n.World().Restoring, readClocks(ctx, m.n)
	for name, a := range StateTask.RunOnMembers(ctx, n, n.World().PromotableNodes(), node.None{}) {
		if a.Err == nil {
			o.nodes[name] = a.Value
		}
	}
	return o, nil
}

// chooseNodeAndKind selects the node and the backup type. The first backup is always full.
func (m *Manager) chooseNodeAndKind(o observation, req api.BackupRequest) (name string, kind backupKind, err error) {
	v, _ := m.settings.get()
	if name, err = decideNode(o, v.Settings.From); err != nil {
		return "", kindNone, err
	}
	s := o.nodes[name]
	switch {
	case s.Problem != "":
		return "", kindNone, cluster.Errorf(cluster.CodeConflict, "%s cannot make a backup: %s", name, s.Problem)
	case req.Full || len(s.Backups) == 0:
		return name, kindFull, nil
	}
	return name, kindIncremental, nil
}

func (m *Manager) planBackup(ctx context.Context, n *node.Node, req api.BackupRequest) (api.Plan, error) {
	if v, _ := m.settings.get(); v.On && v.usesLocalRepos() {
		return api.Plan{Title: "Take a backup on the disks of " + strings.Join(v.repoNodes(), " and "),
			Steps: []string{"Each node backs up its own data."}}, nil
	}
	o, err := m.observe(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	name, kind, err := m.chooseNodeAndKind(o, req)
	if err != nil {
		return api.Plan{}, err
	}
	return backupPlan(name, o, kind), nil
}

func backupPlan(name string, o observation, kind backupKind) api.Plan {
	p := api.Plan{Title: fmt.Sprintf("Take a backup on %s", name)}
	if kind == kindFull {
		p.Steps = []string{fmt.Sprintf("A full backup copies all data: %s.", config.FormatBytes(uint64(o.nodes[name].Size)))}
	} else {
		p.Steps = []string{"An incremental backup copies the changes since the last backup."}
	}
	if name == o.Leader {
		p.Steps = append(p.Steps, fmt.Sprintf("%s is the primary; the backup runs at low priority.", name))
	}
	return p
}

// runBackup implements pgha backup now.
func (m *Manager) runBackup(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
	if v, _ := m.settings.get(); v.On && v.usesLocalRepos() {
		return m.backUpToLocalRepos(ctx, n, r, v, req)
	}
	return m.backUpToExternalRepo(ctx, n, r, req)
}

func (m *Manager) backUpToExternalRepo(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
	o, err := m.observe(ctx, n)
	if err != nil {
		return api.BackupResult{}, err
	}
	name, kind, err := m.chooseNodeAndKind(o, req)
	if err != nil {
		return api.BackupResult{}, err
	}
	member, err := n.Member(name)
	if err != nil {
		return api.BackupResult{}, err
	}
	return backUpOnNode(ctx, n, r, member, kind)
}

// backUpOnNode takes a backup on m and reports its progress.
func backUpOnNode(ctx context.Context, n *node.Node, r *ops.Run, m cluster.Member, kind backupKind) (out api.BackupResult, err error) {
	name := m.Name
	r.Report("%s: making the backup (%s)", name, kind)
	r.IfAborted("the backup on %s is incomplete; earlier backups are intact", name)
	start, req := time.Now(), Request{Full: kind == kindFull, Routine: node.IsRoutineOn(ctx, m)}
	backup, err := ops.WithProgress(r, name, func() (float64, string) {
		p, _ := ProgressTask.RunOn(ctx, n, m, node.None{}) // BackupTask reports node failures
		return p.Done, ""
	}, func() (api.Backup, error) { return BackupTask.RunOn(ctx, n, m, req) })
	if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeConflict {
		r.IfAborted("") // the backup never started
	}
	if err != nil {
		return out, err
	}
	r.IfAborted("") // the backup of another node may have failed
	if backup.Full && kind == kindIncremental {
		kind = kindFull
		r.Report("%s: took a full backup, because no earlier backup could serve as the base", name)
	}
	size, elapsed := config.FormatBytes(uint64(backup.Stored)), time.Since(start).Round(time.Second)
	if backup.Damaged {
		r.Report("%s: WARNING: %s (%s in %s)", name, backup.DamageText(), size, elapsed)
	} else {
		r.Report("%s: the backup %s is complete: %s in %s", name, backup.Label, size, elapsed)
	}
	if backup.Suspect != "" {
		r.Report("%s: WARNING: this backup is suspect: %s", name, backup.Suspect)
	}
	if err := integrity.RecordBackup(ctx, n, name, backup); err != nil {
		n.Log.Warn("cannot store which pages the backup has checked", "err", err)
	}
	n.Event(api.EventOperation, name, r.Actor(), "the backup %s completed (%s)", backup.Label, kind)
	return api.BackupResult{Node: name, Backup: backup}, nil
}
