package sidecopy

import (
	"context"
	"net/http"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
)

// Keeper restores, holds and deletes the side instance on this node.
type Keeper struct {
	n       *node.Node
	jobs    *worker.Jobs
	disk    *worker.Disk
	planner *planner.Planner

	sideMu sync.Mutex // held while the side instance is deleted

	mu   sync.Mutex
	side *Instance // nil if there is none
}

// NewKeeper returns a node's Keeper.
func NewKeeper(n *node.Node, jobs *worker.Jobs, disk *worker.Disk, planner *planner.Planner) *Keeper {
	return &Keeper{n: n, jobs: jobs, disk: disk, planner: planner}
}

// RegisterTasks registers the handlers of the tasks for the side instance.
func (k *Keeper) RegisterTasks() {
	InspectTask.Register(k.n, k.inspectSide)
	StartTask.Register(k.n, k.startSide)
	DropTask.Register(k.n, k.dropSide)
}

// Stop tells the side instance's server to exit, without waiting for it. The data stays.
func (k *Keeper) Stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.side != nil {
		k.side.Cancel()
	}
}

// Instance is a restored server that runs next to the live server.
type Instance struct {
	*engine.Server
	Info  api.Beside
	Claim *node.Claim
}

// sideInfo describes this node's side instance, or returns nil if there is none.
func (k *Keeper) sideInfo() *api.Beside {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.side == nil {
		return nil
	}
	info := k.side.Info
	return &info
}

// At returns this node's restored copy, which must have the target to.
func (k *Keeper) At(to string) (*Instance, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.side == nil || k.side.Info.To != to {
		return nil, cluster.Errorf(cluster.CodeConflict, "the temporary instance as of %s was removed meanwhile: see pgha events, and repeat the command", to)
	}
	return k.side, nil
}

// inspectSide serves [InspectTask].
func (k *Keeper) inspectSide(ctx context.Context, req InspectRequest) (Status, error) {
	l := Status{Beside: k.sideInfo(), Busy: k.jobs.Blocking()}
	if req.To == nil {
		return l, nil
	}
	plan, err := k.planScratch(ctx, *req.To)
	if err != nil {
		return l, message.AsRefusal(err)
	}
	backup := plan.First()
	l.Backup, l.BackupEnd, l.Size = backup.Label, backup.Stop, backup.Size
	l.Free, err = k.disk.FreeSpace()
	return l, err
}

// planScratch plans a recovery into a temporary server and checks the free space.
func (k *Keeper) planScratch(ctx context.Context, t target.Target) (selection.Plan, error) {
	plan, err := k.planner.Plan(ctx, t)
	if err != nil {
		return plan, err
	}
	return plan, k.disk.AdmitScratch(plan.First().Size, diskuse.Roomy)
}

// startSide serves [StartTask].
func (k *Keeper) startSide(ctx context.Context, t target.Target) (_ api.Beside, err error) {
	ctx, release, err := k.jobs.Begin(ctx, "the restore of a temporary instance as of "+t.String())
	if err != nil {
		return api.Beside{}, err
	}
	defer release()
	if existing := k.sideInfo(); existing != nil {
		return api.Beside{}, errSideExists(*existing)
	}
	ctx, claim, err := worker.ClaimForScratch(ctx, k.n, sideName(t.String()))
	if err != nil {
		return api.Beside{}, err
	}
	defer worker.ReleaseOnError(claim, &err)
	plan, err := k.planScratch(ctx, t)
	if err != nil {
		return api.Beside{}, message.AsRefusal(err)
	}
	got, err := k.disk.Workspace(worker.BesideName).RestoreScratch(ctx, plan, true, k.jobs.TrackCopy(claim))
	if err != nil {
		return api.Beside{}, message.AsRefusal(err)
	}
	info := api.Beside{
		Node: k.n.Config.Name, To: t.String(), Newest: got.Newest, Backup: got.From.Label, Size: got.From.Size,
		Since: time.Now().UTC().Truncate(time.Second), SocketDir: got.SocketDir(), Warning: got.Warning,
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	side := &Instance{got.Server, info, claim}
	k.side = side
	k.jobs.Go(func() { k.holdSide(side) })
	return info, nil
}

func sideName(to string) string { return "the temporary instance as of " + to }

// holdSide deletes the side instance if its claim is given up. Until then the claim keeps the backup, because the operator may next
// restore the cluster to the same target. The deletion does not wait for [worker.Jobs], where another job may run for hours.
func (k *Keeper) holdSide(s *Instance) {
	ctx := k.jobs.DaemonContext()
	<-s.Claim.Bind(ctx).Done()
	if s.Claim.Err() == nil {
		return
	}
	// An interrupted load may still be writing there.
	if err := poll.Retry(ctx, time.Second, worker.CleanupRetryDelay, func() error { return k.destroySide(ctx, s) }); err != nil {
		k.n.Log.Warn("cannot delete the restored copy: run pgha restore drop", "err", err)
	}
}

// destroySide deletes a side instance, unless it is deleted already.
func (k *Keeper) destroySide(ctx context.Context, s *Instance) error {
	k.sideMu.Lock()
	defer k.sideMu.Unlock()
	k.mu.Lock()
	exists := k.side == s
	k.mu.Unlock()
	if !exists {
		return nil
	}
	if err := s.Destroy(ctx); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.side = nil
	s.Claim.Release()
	return nil
}

// dropSide deletes the side instance and returns its description.
func (k *Keeper) dropSide(ctx context.Context, _ node.None) (Status, error) {
	existing := k.sideInfo()
	if existing == nil {
		return Status{}, nil
	}
	ctx, release, err := k.jobs.Begin(context.WithoutCancel(ctx), "the deletion of the temporary instance as of "+existing.To)
	if err != nil {
		return Status{}, err
	}
	defer release()
	k.mu.Lock()
	s := k.side
	k.mu.Unlock()
	if s == nil {
		return Status{}, nil // dropped concurrently
	}
	return Status{Beside: existing}, k.destroySide(ctx, s)
}

func errSideExists(b api.Beside) error {
	return cluster.Errorf(cluster.CodeConflict,
		"%s already has a temporary instance as of %s: query it with pgha psql --beside, or delete it with pgha restore drop", b.Node, b.To)
}

// Endpoints returns the routes that list the side instances and lead psql to one.
func (k *Keeper) Endpoints() []node.Endpoint {
	r := &relay{n: k.n, daemonCtx: k.jobs.DaemonContext()}
	return []node.Endpoint{
		node.Operator.Allow("GET "+api.PathBeside, k.serveList),
		node.DataMembers.Allow("POST "+pathSession, k.serveSession),
		node.Operator.Allow("POST "+api.PathBesideRelay, api.Answers(r.open)),
	}
}

// serveList answers with the cluster's side instances. A busy or unreachable node is an error only if none was found.
func (k *Keeper) serveList(w http.ResponseWriter, req *http.Request) {
	if err := k.n.RequireDataNode("has no database to restore"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	all, listErr := listSideInstances(req.Context(), k.n)
	if len(all) > 0 {
		listErr = nil
	}
	api.Reply(w, all, listErr)
}
