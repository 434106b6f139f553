// Package backup manages database backups and WAL archiving. It schedules backups, chooses the node that takes them, guards free
// space, and archives the WAL that a lost primary left unarchived.
//
// Invariants:
//
//   - A backup holds no cluster lock, so it never delays a failover or switchover.
//   - [decideDeletion] decides every deletion of a backup or of WAL. The last good full backup is never deleted.
package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/pgbackrest"
)

// Manager runs one node's share of the cluster's backups and WAL archiving.
type Manager struct {
	n        *node.Node
	host     Host
	running  runningBackup
	settings settingsCache
	sas      sasCache

	tablespaces tablespaceLog

	startedAt    time.Time // daemon start
	readiness    repoReadiness
	room         repoRoom
	prepareMu    sync.Mutex // held while creating a node-local repository
	probeMu      sync.Mutex // held while a repository is tested
	installing   atomic.Bool
	blockedUntil atomic.Int64 // archiving is blocked until this long after startedAt; see UnblockShutdown
}

// New returns a Manager. It starts no background work.
func New(n *node.Node, host Host) *Manager {
	m := &Manager{n: n, host: host, startedAt: time.Now()}
	if host.Settings == nil {
		m.host.Settings = func() Settings { s, _, _ := m.Settings(); return s }
	}
	if host.Engine == nil {
		m.host.Engine, m.host.FreeSpace = m.engine, m.freeSpace
	}
	return m
}

// Feature declares backups and WAL archiving.
func (m *Manager) Feature(runner *ops.Runner, isPrimary func() bool) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpBackupNow, ops.DataNode, m.planBackup, m.runBackup),
			ops.Implement(api.OpBackupOn, ops.DataNode, m.planEnable, m.enable),
			ops.Implement(api.OpBackupOff, ops.DataNode, m.planDisable, m.disable),
		},
		Endpoints: []node.Endpoint{
			node.DataMembers.Allow("POST "+api.PathBackupChannel, m.handlePeerRequest),
			node.Operator.Allow("POST "+api.PathBackupKey, func(w http.ResponseWriter, r *http.Request) {
				k, err := m.exportRecoveryKey(r.Context())
				api.Reply(w, k, err)
			}),
			node.Operator.Allow("GET "+api.PathBackups, m.serveList),
		},
		Tasks: m.registerTasks,
		DataLoops: ops.Loops{
			"connect pgBackRest":        m.ServeChannel,
			"keep free space for WAL":   func(ctx context.Context) error { return m.RunDiskGuard(ctx, isPrimary) },
			"keep copies on both disks": func(ctx context.Context) error { return m.RunCopyPlacement(ctx, isPrimary) },
			"store the recovery bundle": func(ctx context.Context) error { return m.RunBundleRefresh(ctx, isPrimary) },
			"make backups":              func(ctx context.Context) error { return m.RunScheduler(ctx, runner, isPrimary) },
		},
		Keys: []string{KeySettings, KeyStatus},
		Load: m.Refresh,
		DataReport: func(_ context.Context, r *api.Report) {
			r.Postgres.Archive = m.ArchiveReport(r.Postgres.Role == api.Primary)
		},
	}
}

// serveList lists the backups in the repository for the CLI.
func (m *Manager) serveList(w http.ResponseWriter, r *http.Request) {
	if err := m.n.RequireDataNode("has no key for the backup repository"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	list, err := m.ListRepository(r.Context())
	api.Reply(w, list, err)
}

// observe collects the cluster state that a backup depends on.
func (m *Manager) observe(ctx context.Context, n *node.Node) (observation, error) {
	h, _, err := switchover.Observe(ctx, n)
	o := observation{Observation: h, nodes: map[string]State{}}
	if err != nil {
		return o, err
	}
	o.restoring, o.clocks = n.World().Restoring, m.readClocks(ctx)
	for name, a := range StateTask.RunOnMembers(ctx, n, n.World().PromotableNodes(), node.None{}) {
		if a.Err == nil {
			o.nodes[name] = a.Value
		}
	}
	return o, nil
}

// chooseNodeAndKind selects the node and the backup type. The first backup is always full.
func (m *Manager) chooseNodeAndKind(o observation, req api.BackupRequest) (name string, kind backupKind, err error) {
	if name, err = decideNode(o, m.host.Settings().From); err != nil {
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
	r.IfAborted("the backup on %s is incomplete; earlier backups are intact, and the next one reuses the large files already copied", name)
	start := time.Now()
	backup, err := ops.WithProgress(r, name, func() (float64, string) {
		p, _ := ProgressTask.RunOn(ctx, n, m, node.None{}) // BackupTask reports node failures
		return p.Done, ""
	}, func() (api.Backup, error) { return BackupTask.RunOn(ctx, n, m, Request{Full: kind == kindFull}) })
	if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeConflict {
		r.IfAborted("") // the backup never started
	}
	if err != nil {
		return out, err
	}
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
	if err := integrity.RecordBackup(ctx, n, name, backup); err != nil {
		n.Log.Warn("cannot store which pages the backup has checked", "err", err)
	}
	n.Event(api.EventOperation, name, r.Actor(), "the backup %s completed (%s)", backup.Label, kind)
	return api.BackupResult{Node: name, Backup: backup}, nil
}

// ListRepository lists the backups in the repository. All nodes get the same result.
func (m *Manager) ListRepository(ctx context.Context) ([]api.Backup, error) {
	engine, repo := m.host.Engine()
	if engine == nil {
		return nil, cluster.Errorf(cluster.CodeConflict, "backups are off: pgha backup on")
	}
	out := []api.Backup{}
	if v, _ := m.settings.get(); v.On && v.usesLocalRepos() {
		info, err := engine.Info(ctx)
		for _, backup := range info.Backups {
			b := toAPIBackup(backup)
			b.Node = v.Disks[backup.Repo-1]
			out = append(out, b)
		}
		return out, toRefusal(err)
	}
	info, err := readRepoInfo(ctx, engine, repo)
	if err != nil {
		return nil, toRefusal(err)
	}
	for _, backup := range info.Backups {
		out = append(out, toAPIBackup(backup))
	}
	return out, nil
}

const restartpointInterval = 5 * time.Second

// withRestartpoints runs a backup of a replica, and calls request at intervals until the first file has been copied.
//
// pgBackRest requests one restartpoint when replay reaches the start of the backup's checkpoint, and then waits for a restartpoint
// at that checkpoint. If a lagging replica had not replayed the checkpoint's end yet, the wait lasts minutes or times out.
func withRestartpoints(
	ctx context.Context, request func(context.Context) error, progress pgbackrest.Progress, backUp func(pgbackrest.Progress) error,
) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() {
		for poll.Sleep(ctx, restartpointInterval) {
			_ = request(ctx) // pgBackRest reports a replica that does not answer
		}
	})
	return backUp(func(done float64) {
		stop()
		if progress != nil {
			progress(done)
		}
	})
}

// requestRestartpoint requests a restartpoint on this node. A replica skips it unless it has replayed a new checkpoint.
func (m *Manager) requestRestartpoint(ctx context.Context) error {
	self, err := m.n.Member(m.n.Config.Name)
	if err != nil || m.n.World().View.Leader == self.Name { // promoted during the backup
		return err
	}
	c, err := m.n.ConnectPostgres(ctx, self, "postgres")
	if err != nil {
		return err
	}
	_, err = c.Exec(ctx, "CHECKPOINT")
	return errors.Join(err, c.Close(context.WithoutCancel(ctx)))
}
