package enable

import (
	"context"
	"time"

	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops/backup/repository"
)

// Tasks that run while backups are being enabled.
var (
	// ConnectTask accesses a repository from one node, before the cluster uses it.
	ConnectTask = node.Task[ConnectRequest, ConnectResponse]{Name: "try-backup-store", Timeout: programs.PackagesTimeout}
	// CheckArchivingTask makes the primary archive one WAL segment.
	CheckArchivingTask = node.Task[node.None, node.None]{Name: "check-archiving", Timeout: 3 * time.Minute}
)

// RegisterTasks registers this node's handlers for the tasks of pgha backup on.
func (e *Enabler) RegisterTasks() {
	ConnectTask.Register(e.n, e.ConnectRepo)
	IdentitySupportTask.Register(e.n, func(context.Context, node.None) (node.None, error) { return node.None{}, nil })
	ProbeTask.Register(e.n, e.probeRepo)
	CheckArchivingTask.Register(e.n, e.CheckArchiving)
}

// CheckArchiving runs [CheckArchivingTask] on this node. It first creates the local repositories, if the cluster uses them.
func (e *Enabler) CheckArchiving(ctx context.Context, _ node.None) (none node.None, err error) {
	if v, _ := e.settings.Get(); v.On && v.UsesLocalRepos() {
		if err := e.local.PrepareLocalRepos(ctx, v); err != nil {
			return none, repository.ToRefusal(err)
		}
	}
	return none, repository.ToRefusal(e.repos.Runner(e.n.Paths.BackupConf()).Check(ctx))
}
