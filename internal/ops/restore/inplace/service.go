package inplace

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
)

// Deps are the dependencies of in-place restores.
type Deps struct {
	Postgres ops.LocalPostgres
	Holds    *programs.Holds
	Store    *Store
	Jobs     *worker.Jobs
	Disk     *worker.Disk
	Planner  *planner.Planner
}

// Service is a node's part in the cluster's in-place restores.
type Service struct {
	coordinator *coordinator
	replacer    *replacer
	holder      *holder
	cleaner     *formerDataCleaner
}

// New returns a node's Service.
func New(n *node.Node, deps Deps) *Service {
	left := &leftovers{n: n, state: deps.Store, jobs: deps.Jobs, disk: deps.Disk, remains: copyRemains}
	h := &holder{n: n, postgres: deps.Postgres, state: deps.Store, jobs: deps.Jobs, leftovers: left}
	h.downtime = ops.Downtime{Postgres: deps.Postgres, Holds: deps.Holds, Reason: h.holdReason}
	return &Service{
		coordinator: &coordinator{n: n, state: deps.Store},
		replacer: &replacer{
			n: n, postgres: deps.Postgres, state: deps.Store, jobs: deps.Jobs, disk: deps.Disk, planner: deps.Planner,
			holder: h, leftovers: left,
		},
		holder:  h,
		cleaner: &formerDataCleaner{n: n, state: deps.Store, jobs: deps.Jobs},
	}
}

// Operation returns pgha restore and pgha restore undo.
func (s *Service) Operation() ops.Spec {
	c := s.coordinator
	spec := ops.Implement(api.OpRestore, ops.DataNode|ops.Lock|ops.ReplicaOutage, c.planInPlace, c.restoreInPlace)
	spec = ops.Once(spec, func(req api.RestoreRequest) string { return req.RequestID })
	return ops.Resumable(ops.Long(spec, inPlaceCommand), c.unfinished)
}

// RegisterTasks registers the handlers of the tasks that the node with the operation sends to the data nodes.
func (s *Service) RegisterTasks() {
	r := s.replacer
	PreflightTask.Register(r.n, r.handlePreflight)
	PrepareTask.Register(r.n, r.prepare)
	HaltTask.Register(r.n, r.handleHalt)
	RebuildTask.Register(r.n, r.rebuild)
	SwapTask.Register(r.n, r.swap)
	TimelineArchivedTask.Register(r.n, r.timelineStatus)
}

// Reconcile keeps this node's PostgreSQL stopped while a restore requires it, and cleans up after one.
func (s *Service) Reconcile(ctx context.Context) error { return s.holder.Reconcile(ctx) }

// FormerDataJob deletes the data that a restore has moved aside on this node, when it expires.
func (s *Service) FormerDataJob() schedule.Job { return s.cleaner.formerDataJob() }

func inPlaceCommand(req api.RestoreRequest) ops.CommandLine {
	command := target.Command(req.To)
	if req.Undo {
		command = "pgha restore undo"
	}
	return command.Flag("discard", req.Discard).Flag("offline", req.Offline).Flag("allow-data-loss", req.AllowDataLoss)
}
