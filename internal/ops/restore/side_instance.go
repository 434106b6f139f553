package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/pgbackrest"
)

// Node tasks for the side instance: a read-only restored copy next to the live database.
var (
	// InspectSideTask reports a node's side instance and whether the node can restore a target.
	InspectSideTask = node.Task[InspectRequest, SideStatus]{Name: "look-at-past", StallLimit: stallLimit, Urgent: true}
	// StartSideTask restores a side instance and returns when it is ready.
	StartSideTask = node.Task[Target, api.Beside]{Name: "show-past"}
	// ProgressTask reports a node's restore progress without reading the repository.
	ProgressTask = node.Task[node.None, Progress]{Name: "past-progress", Timeout: 5 * time.Second}
	// DropSideTask stops the side instance and deletes its data.
	DropSideTask = node.Task[node.None, SideStatus]{Name: "drop-past", StallLimit: stallLimit}
)

// InspectRequest asks for a node's [SideStatus] and, if To is set, whether that target is reachable.
type InspectRequest struct {
	To *Target `json:"to,omitempty"`
}

// SideStatus describes a node's side instance and how the node would restore a target.
type SideStatus struct {
	Beside    *api.Beside `json:"beside,omitempty"`
	Busy      string      `json:"busy,omitempty"`   // the running job
	Backup    string      `json:"backup,omitempty"` // label of the base backup
	BackupEnd time.Time   `json:"ended,omitzero"`
	Size      int64       `json:"size,omitempty"`
	Free      int64       `json:"free,omitempty"`
}

// registerTasks registers this node's restore task handlers.
func (m *Manager) registerTasks() {
	databaseTask.Register(m.n, m.loadDatabase)
	tableTask.Register(m.n, m.loadTable)
	InspectSideTask.Register(m.n, m.inspectSide)
	StartSideTask.Register(m.n, m.startSide)
	ProgressTask.Register(m.n, func(context.Context, node.None) (Progress, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.progress, nil
	})
	DropSideTask.Register(m.n, m.dropSide)
	CheckTask.Register(m.n, m.check)
	m.serveInPlace()
}

// sideInfo describes this node's side instance, or returns nil if there is none.
func (m *Manager) sideInfo() *api.Beside {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.side == nil {
		return nil
	}
	info := m.side.info
	return &info
}

func (m *Manager) inspectSide(ctx context.Context, req InspectRequest) (SideStatus, error) {
	l := SideStatus{Beside: m.sideInfo(), Busy: m.blockingJob()}
	if req.To == nil {
		return l, nil
	}
	plan, err := m.planScratch(ctx, *req.To)
	if err != nil {
		return l, asRefusal(err)
	}
	backup := plan.first()
	l.Backup, l.BackupEnd, l.Size = backup.Label, backup.Stop, backup.Size
	l.Free, err = m.freeSpace()
	return l, err
}

// planScratch plans a recovery into a scratch server and checks the free space.
func (m *Manager) planScratch(ctx context.Context, t Target) (recoveryPlan, error) {
	plan, err := m.planRecovery(ctx, t)
	if err != nil {
		return plan, err
	}
	return plan, m.admitScratch(plan.first().Size, diskuse.Roomy)
}

func (m *Manager) startSide(ctx context.Context, t Target) (_ api.Beside, err error) {
	ctx, release, err := m.beginJob(ctx, "the restore of a copy as of "+t.String())
	if err != nil {
		return api.Beside{}, err
	}
	defer release()
	if existing := m.sideInfo(); existing != nil {
		return api.Beside{}, errSideExists(*existing)
	}
	ctx, claim, err := m.claimBackups(ctx, sideName(t.String()), true)
	if err != nil {
		return api.Beside{}, err
	}
	defer releaseOnError(claim, &err)
	plan, err := m.planScratch(ctx, t)
	if err != nil {
		return api.Beside{}, asRefusal(err)
	}
	got, err := m.workspace(besideName).restoreScratch(ctx, plan, true, m.trackCopy(claim))
	if err != nil {
		return api.Beside{}, asRefusal(err)
	}
	info := api.Beside{
		Node: m.n.Config.Name, To: t.String(), Newest: got.Newest, Backup: got.from.Label, Size: got.from.Size,
		Since: time.Now().UTC().Truncate(time.Second), SocketDir: got.SocketDir(), Warning: got.Warning,
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	side := &sideInstance{got.scratchServer, info, claim}
	m.side = side
	m.jobs.Go(func() { m.holdSide(side) })
	return info, nil
}

func sideName(to string) string { return "the restored copy as of " + to }

// holdSide deletes the side instance if its claim is given up. Until then the claim keeps the backup for the restore that may follow.
// The deletion is no job, because another job may run for hours.
func (m *Manager) holdSide(s *sideInstance) {
	<-s.claim.Bind(m.daemonCtx).Done()
	if s.claim.Err() == nil {
		return
	}
	// An interrupted load may still be writing there.
	if err := poll.Retry(m.daemonCtx, time.Second, cleanupRetryDelay, func() error { return m.destroySide(m.daemonCtx, s) }); err != nil {
		m.n.Log.Warn("cannot delete the restored copy: run pgha restore drop", "err", err)
	}
}

// destroySide deletes a side instance, unless it is deleted already.
func (m *Manager) destroySide(ctx context.Context, s *sideInstance) error {
	m.sideMu.Lock()
	defer m.sideMu.Unlock()
	m.mu.Lock()
	exists := m.side == s
	m.mu.Unlock()
	if !exists {
		return nil
	}
	if err := s.destroy(ctx); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.side = nil
	s.claim.Release()
	return nil
}

// dropSide deletes the side instance and returns its description.
func (m *Manager) dropSide(ctx context.Context, _ node.None) (SideStatus, error) {
	existing := m.sideInfo()
	if existing == nil {
		return SideStatus{}, nil
	}
	ctx, release, err := m.beginJob(context.WithoutCancel(ctx), "the deletion of the restored copy as of "+existing.To)
	if err != nil {
		return SideStatus{}, err
	}
	defer release()
	m.mu.Lock()
	s := m.side
	m.mu.Unlock()
	if s == nil {
		return SideStatus{}, nil // dropped concurrently
	}
	return SideStatus{Beside: existing}, m.destroySide(ctx, s)
}

func errSideExists(b api.Beside) error {
	return cluster.Errorf(cluster.CodeConflict,
		"%s already has a restored copy as of %s: query it with pgha psql --beside, or delete it with pgha restore drop", b.Node, b.To)
}

// hostSurvey is the input for choosing the node that restores a copy.
type hostSurvey struct {
	to        Target
	leader    string // "" if there is none
	dataNodes []string
	statuses  map[string]node.Result[SideStatus]
}

// decideHost chooses the node for a side instance. It prefers a replica, where the copy does not affect clients, to the primary.
// A cluster has at most one side instance, and a request for the same target reuses it.
func decideHost(c hostSurvey) (name string, existing *api.Beside, err error) {
	for _, name := range c.dataNodes {
		b := c.statuses[name].Value.Beside
		switch {
		case b == nil:
		case b.To == c.to.String() && !c.to.IsLatest(): // "latest" has moved on since
			return name, b, nil
		default:
			return "", nil, errSideExists(*b)
		}
	}
	var firstErr error
	for _, primary := range []bool{false, true} {
		for _, name := range c.dataNodes {
			if (name == c.leader) != primary {
				continue
			}
			a := c.statuses[name]
			if a.Err == nil {
				return name, nil, nil
			}
			if firstErr == nil {
				firstErr = wrapNodeError(name, a.Err)
			}
		}
	}
	return "", nil, firstErr
}

// wrapNodeError adds the node's name to errors that lack it.
func wrapNodeError(name string, err error) error {
	if errors.As(err, new(*cluster.Error)) || errors.Is(err, node.ErrUnresponsive) {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// asRefusal converts a pgBackRest error to a refusal, so that its message also reaches a caller on another node.
func asRefusal(err error) error {
	if e, ok := errors.AsType[*pgbackrest.Error](err); ok {
		return cluster.Errorf(cluster.CodeUnavailable, "%s", e.Message)
	}
	return err
}

// sideHost is the node chosen for a side instance.
type sideHost struct {
	hostSurvey
	name     string
	existing *api.Beside // nil unless the node has that copy already
}

// chooseSideHost queries the data nodes and applies [decideHost].
func chooseSideHost(ctx context.Context, n *node.Node, req api.BesideRequest) (sideHost, error) {
	t, err := parseRequest(n, req.To, req.Asked)
	if err != nil {
		return sideHost{}, err
	}
	c := hostSurvey{to: t, dataNodes: n.DataNodes()}
	o, _, err := switchover.Observe(ctx, n)
	if err == nil {
		c.leader = o.Leader // a side instance needs no leader
	}
	c.statuses = InspectSideTask.RunOnAll(ctx, n, InspectRequest{new(t)})
	c.dataNodes = slices.DeleteFunc(c.dataNodes, func(name string) bool { // an instance may predate a site move
		return n.World().IsPassive(name) && c.statuses[name].Value.Beside == nil
	})
	name, existing, err := decideHost(c)
	return sideHost{c, name, existing}, err
}

func (m *Manager) planBeside(ctx context.Context, n *node.Node, req api.BesideRequest) (api.Plan, error) {
	c, err := chooseSideHost(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Restore a temporary copy as of %s on %s", c.to, c.name)}
	if c.existing != nil {
		return p, nil
	}
	l := c.statuses[c.name].Value
	p.Steps = []string{
		fmt.Sprintf("The backup from %s is copied (%s; %s free).", formatTime(l.BackupEnd), formatBytes(l.Size), formatBytes(l.Free)),
		"WAL is replayed up to the target.",
		fmt.Sprintf("You can query the copy on %s with pgha psql --beside, until pgha restore drop deletes it.", c.name),
	}
	p.Steps = append(p.Steps, external.PrimaryInventory(ctx, n, c.leader).BesideLosses()...)
	if c.name == c.leader {
		p.Warning = c.name + " is the primary: the copy adds I/O load to its disk"
	}
	return p, nil
}

func (m *Manager) runBeside(ctx context.Context, n *node.Node, run *ops.Run, req api.BesideRequest) (api.Beside, error) {
	c, err := chooseSideHost(ctx, n, req)
	if err != nil {
		return api.Beside{}, err
	}
	if c.existing != nil {
		run.Report("%s has a restored copy as of %s, running since %s", c.name, c.existing.To, formatTime(c.existing.Since))
		reportWarning(run.Report, c.existing.Warning)
		return *c.existing, nil
	}
	member, err := n.Member(c.name)
	if err != nil {
		return api.Beside{}, err
	}
	archiveCurrentWAL(ctx, n, c.leader, run)
	run.IfAborted("%s deletes its partial copy", c.name)
	run.Report("%s: copying the backup of %s (%s)",
		c.name, formatTime(c.statuses[c.name].Value.BackupEnd), formatBytes(c.statuses[c.name].Value.Size))
	b, err := withNodeProgress(ctx, n, run, member, func() (api.Beside, error) { return StartSideTask.RunOn(ctx, n, member, c.to) })
	if err != nil {
		return b, wrapNodeError(c.name, err)
	}
	run.IfAborted("")
	if b.Newest.IsZero() {
		run.Report("%s: the restored copy as of %s is ready", c.name, b.To)
	} else {
		run.Report("%s: the restored copy as of %s is ready; last commit at %s", c.name, b.To, formatTime(b.Newest))
	}
	reportWarning(run.Report, b.Warning)
	n.Event(api.EventOperation, c.name, run.Actor(), "a temporary copy as of %s was restored", b.To)
	return b, nil
}

// withNodeProgress runs do and reports the progress of the node's restore.
func withNodeProgress[T any](ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member, do func() (T, error)) (T, error) {
	var replayed string
	return ops.WithProgress(run, m.Name, func() (float64, string) {
		p, _ := ProgressTask.RunOn(ctx, n, m, node.None{}) // without an answer there is no progress line
		if p.Replayed > replayed {                         // version 0.5.0 reports no other progress
			replayed = p.Replayed
			stall.Advance(ctx)
		}
		if p.Replayed != "" {
			return 0, replayedText + p.Replayed
		}
		return p.Copied, ""
	}, do)
}

const replayedText = "replayed the WAL file "

// listSideInstances returns the side instances of all data nodes. The error names busy and unreachable nodes.
func listSideInstances(ctx context.Context, n *node.Node) (out []api.Beside, listErr error) {
	statuses := InspectSideTask.RunOnAll(ctx, n, InspectRequest{})
	for _, name := range n.DataNodes() {
		a := statuses[name]
		if a.Err != nil && !n.World().IsPassive(name) { // no instance is started on a remote node
			listErr = errors.Join(listErr, fmt.Errorf("cannot list the restored copies on %s: %w", name, a.Err))
		}
		if a.Value.Busy != "" {
			listErr = errors.Join(listErr,
				cluster.Errorf(cluster.CodeConflict, "%s is in progress on %s: follow or cancel it with pgha operation",
					a.Value.Busy, name))
		}
		if a.Value.Beside != nil {
			out = append(out, *a.Value.Beside)
		}
	}
	return out, listErr
}

func planDrop(ctx context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	all, listErr := listSideInstances(ctx, n)
	p := api.Plan{Title: "Delete the restored copy"}
	for _, b := range all {
		p.Steps = append(p.Steps,
			fmt.Sprintf("The copy as of %s on %s is stopped, its sessions are closed, and its data is deleted (%s).",
				b.To, b.Node, formatBytes(b.Size)))
	}
	if len(all) == 0 && listErr != nil {
		return p, listErr
	}
	return p, nil
}

func runDrop(ctx context.Context, n *node.Node, run *ops.Run, _ node.None) ([]api.Beside, error) {
	all, listErr := listSideInstances(ctx, n)
	for _, b := range all {
		m, err := n.Member(b.Node)
		if err != nil {
			return nil, err
		}
		run.IfAborted("%s may still have the restored copy as of %s: repeat pgha restore drop", b.Node, b.To)
		if _, err := DropSideTask.RunOn(ctx, n, m, node.None{}); err != nil {
			return nil, wrapNodeError(b.Node, err)
		}
		run.Report("%s: the restored copy as of %s was deleted", b.Node, b.To)
	}
	run.IfAborted("")
	if len(all) == 0 && listErr == nil {
		run.Report("there is no restored copy")
	}
	return all, listErr
}
