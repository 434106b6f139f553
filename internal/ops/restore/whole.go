package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// What a node does on its host when the whole cluster is put back.
var (
	// ReadyTask says whether a node's data can be put back, and what that takes.
	ReadyTask = node.Task[ReadyRequest, Ready]{Name: "look-at-restore", Limit: listTakes, Pressing: true}
	// HaltTask stops PostgreSQL, and keeps it stopped for as long as the cluster's way asks.
	HaltTask = node.Task[node.None, Halted]{Name: "halt-for-restore", Limit: ops.HaltTimeout + time.Minute}
	// RebuildTask makes the other state beside the data, and ends when it is whole.
	RebuildTask = node.Task[node.None, Rebuilt]{Name: "rebuild"}
	// SwapTask puts it in the place of the data.
	SwapTask = node.Task[node.None, Rebuilt]{Name: "swap-rebuilt", Limit: 2 * time.Minute}
	// StoredTask says whether the primary's timeline is in the store: its history, and the
	// first WAL. Without them a later restore would follow another history.
	StoredTask = node.Task[node.None, Stored]{Name: "timeline-stored", Limit: listTakes, Pressing: true}
)

// idFormat is how journeys are told apart, by when they began.
const idFormat = "20060102T150405.000"

// failoverTakes is for how long there may be no primary although nothing is broken.
const failoverTakes = 10 * time.Second

// followTakes is for how long a replica is waited for: one that copies the whole database
// must not keep other operations out.
const followTakes = 3 * time.Minute

// goBackTimeout bounds the way back of whoever was cut off.
const goBackTimeout = 2 * time.Minute

// ReadyRequest says what is to be put in the place of the data.
type ReadyRequest struct {
	To *Target `json:"to,omitempty"`
	// Aside is data that was moved aside, by its name; "": it is to come from the store.
	Aside string `json:"aside,omitempty"`
	// Left is the timeline on which that was stopped.
	Left uint32 `json:"left,omitempty"`
	// Discard says that the present data is to be overwritten.
	Discard bool `json:"discard,omitempty"`
}

// Ready is what that takes.
type Ready struct {
	Ended time.Time `json:"ended,omitzero"` // of the backup to begin with
	Size  int64     `json:"size,omitempty"`
	Free  int64     `json:"free,omitempty"`
	// Gone says that nothing is left of what was moved aside.
	Gone bool `json:"gone,omitempty"`
	// CopiesFirst says that the node serves [PrepareTask] for this request. Older versions do not.
	CopiesFirst bool `json:"copies_first,omitempty"`
}

// Stored is the timeline of a primary, as far as the store has it.
type Stored struct {
	Timeline uint32 `json:"timeline"`
	Whole    bool   `json:"whole"`
}

func (r *Restores) serveWhole() {
	ReadyTask.Serve(r.n, r.ready)
	PrepareTask.Serve(r.n, r.prepare)
	HaltTask.Serve(r.n, r.haltFor)
	RebuildTask.Serve(r.n, r.rebuild)
	SwapTask.Serve(r.n, r.swap)
	StoredTask.Serve(r.n, r.stored)
}

func (r *Restores) ready(ctx context.Context, req ReadyRequest) (out Ready, err error) {
	r.mu.Lock()
	busy := r.busy
	r.mu.Unlock()
	if busy != "" {
		return out, cluster.Refusal(cluster.CodeConflict, "%s is under way on %s: end it where it was asked for, or wait", busy, r.n.Config.Name)
	}
	if !req.Discard {
		if err := r.host.Movable(); err != nil {
			return out, err
		}
	}
	if req.Aside != "" {
		aside := r.asidePath(journey{Aside: filepath.Base(req.Aside)})
		whole, err := isWhole(aside)
		if err == nil && whole && req.Left != 0 {
			whole, err = r.mayGoOn(ctx, aside, req.Left)
		}
		out.Gone = err == nil && !whole
		return out, err
	}
	if req.To == nil {
		return out, nil
	}
	if _, err := r.engine(); err != nil {
		return out, cluster.Refusal(cluster.CodeConflict,
			"backups are off, so the present state could not be restored later: use --beside, or first run pgha backup on")
	}
	reach := r.reachApart
	if req.Discard {
		reach = r.reachInstead
	}
	plan, err := reach(ctx, req.To.target())
	if err != nil {
		return out, explained(err)
	}
	out.Ended, out.Size, out.CopiesFirst = plan.first().Stop, plan.first().Size, !req.Discard
	out.Free, err = r.free()
	return out, err
}

func (r *Restores) stored(ctx context.Context, _ node.None) (out Stored, err error) {
	conn, err := r.n.LocalPostgres(ctx)
	if err != nil {
		return out, fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	var file string
	err = conn.QueryRow(ctx, "SELECT pg_walfile_name(pg_current_wal_lsn())").Scan(&file)
	_ = conn.Close(ctx)
	if err != nil {
		return out, fmt.Errorf("ask for the timeline: %w", err)
	}
	s, err := pgbackrest.ParseSegment(file)
	if err != nil {
		return out, err
	}
	out.Timeline = s.Timeline
	e, off := r.engine()
	if off != nil { // there is no store to go back by
		return Stored{s.Timeline, true}, nil
	}
	info, err := e.Info(ctx)
	if err != nil || len(info.Backups) == 0 {
		return out, explained(err)
	}
	last := info.Backups[len(info.Backups)-1]
	archive, err := e.Archive(ctx, last.Repo, last.Archive)
	if err != nil {
		return out, explained(err)
	}
	_, out.Whole = archive.Forks[s.Timeline]
	if out.Whole {
		out.Whole = false
		for file := range archive.Segments {
			out.Whole = out.Whole || file.Timeline == s.Timeline
		}
	}
	return out, nil
}

// outlook is a wish with what it comes to.
type outlook struct {
	wish
	step
	rev   int64
	next  journey // to begin with
	ready Ready
	// backups says that they are made.
	backups bool
}

// copiesFirst reports whether the restore can be prepared while the cluster serves.
func (o outlook) copiesFirst() bool { return o.ready.CopiesFirst && o.leader != "" }

// observe fills in the state of the cluster, and returns the etcd revision of its restores.
func (r *Restores) observe(ctx context.Context, n *node.Node, o *wish) (rev int64, err error) {
	*o = wish{undo: o.undo, to: o.to}
	if o.course, rev, err = r.course.Fresh(ctx); err != nil {
		return 0, err
	}
	// One may just be handing over.
	for begun := time.Now(); o.leader == "" && time.Since(begun) < failoverTakes && ctx.Err() == nil; node.Sleep(ctx, time.Second) {
		l, err := n.Leadership(ctx)
		if err != nil {
			return 0, err
		}
		o.paused = l.View.Paused
		if o.leader, o.owner = l.Serving(), l.Record.Owner; o.leader != "" || o.Now != nil {
			break
		}
	}
	if o.Now != nil {
		_, err := n.Member(o.Now.Node)
		o.gone = err != nil
	}
	for name, a := range ReadyTask.OnAll(ctx, n, ReadyRequest{}) {
		if a.Err != nil && !errors.As(a.Err, new(*cluster.Error)) {
			o.silent = append(o.silent, name)
		}
	}
	if slices.Sort(o.silent); len(o.silent) > 0 {
		o.members = n.Status(ctx).Members
	}
	return rev, nil
}

// outlook finds out what a request comes to.
func (r *Restores) outlook(ctx context.Context, n *node.Node, req api.RestoreRequest) (o outlook, err error) {
	o.undo, o.backups = req.Undo, backsUp(n)
	if o.rev, err = r.observe(ctx, n, &o.wish); err != nil {
		return o, err
	}
	if !req.Undo {
		if o.to, err = parseTarget(o.meant(req.To), asked(req.Asked), time.Local); err != nil {
			return o, err
		}
	}
	if o.step, err = decideStep(o.wish); err != nil || o.step != stepBegin {
		return o, err
	}
	now := time.Now().UTC()
	aside := filepath.Base(filepath.Clean(n.Config.Postgres.DataDir)) + ".aside-" + now.Format("20060102T150405")
	o.next = journey{
		ID: now.Format(idFormat), Phase: phaseReplicas, Since: now.Truncate(time.Second), Node: cmp.Or(o.leader, o.owner), To: o.to.String(), Typed: strings.TrimSpace(req.To), Target: o.to.asked(),
		Aside: aside,
	}
	o.next.Discard = req.Discard
	ask := ReadyRequest{To: new(o.to.asked()), Discard: req.Discard}
	if o.undo {
		last := o.latest()
		o.next.Undo, o.next.Node, o.next.Aside, o.next.To, o.next.Typed, o.next.Target = true, last.Node, last.Aside, "", "", Target{}
		o.next.Discard = false // it needs no room
		ask = ReadyRequest{Aside: last.Aside, Left: last.From}
	}
	m, err := n.Member(o.next.Node)
	if o.ready.Gone = o.undo && (err != nil || o.latest().Discard); !o.ready.Gone { // else it was removed, with its data
		if err != nil {
			return o, err
		}
		if o.ready, err = ReadyTask.On(ctx, n, m, ask); err != nil {
			return o, refusalOf(m.Name, err)
		}
	}
	if o.ready.Gone {
		// What was moved aside was removed: the store has it, up to the end of its timeline.
		o.next.FromStore, o.next.Target, o.next.Discard = true, Target{Timeline: o.latest().From}, req.Discard
		o.next.Aside = aside
		o.next.Node = cmp.Or(o.leader, o.next.Node)
		if m, err = n.Member(o.next.Node); err != nil {
			return o, err
		}
		if o.ready, err = ReadyTask.On(ctx, n, m, ReadyRequest{To: &o.next.Target, Discard: req.Discard}); err != nil {
			return o, refusalOf(m.Name, err)
		}
	}
	return o, nil
}

func (r *Restores) planWhole(ctx context.Context, n *node.Node, req api.RestoreRequest) (api.Plan, error) {
	o, err := r.outlook(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	last, _ := LastCheck(ctx, n) // it tells how long a restore takes, if there was one
	p := o.words(last, time.Now())
	if written := r.written(ctx, n, o); written != "" {
		p.Steps[0] += " " + written
	}
	p.Steps = append(p.Steps, r.inPlaceLosses(ctx, o)...)
	if unknown := r.unknownPoint(ctx, n, o); unknown != "" {
		p.Warning = unknown + ". And " + p.Warning
	}
	return p, nil
}

func backsUp(n *node.Node) bool {
	b := n.World().Backups
	return b != nil && b.On
}

// unknownPoint warns of a restore point that pgha has not made: whether there is one turns out
// when everybody has been shut out. "" is for all else.
func (r *Restores) unknownPoint(ctx context.Context, n *node.Node, o outlook) string {
	if o.step != stepBegin || o.copiesFirst() || o.to.point == "" || !r.pointed(ctx, o.to.point).IsZero() {
		return ""
	}
	names := "none"
	if points, _, err := readPoints(ctx, n); err == nil && len(points) > 0 {
		names = ""
		for _, p := range points[max(0, len(points)-pointsTold):] {
			names = strings.TrimPrefix(fmt.Sprintf("%s, %q", names, p.Name), ", ")
		}
	}
	return fmt.Sprintf("pgha has made no restore point %q (the last ones: %s). Whether there is one is found out while nobody can read or write: look with --beside first", o.to.point, names)
}

// words tell what a wish comes to, and what it costs.
func (o outlook) words(last *api.RestoreCheck, now time.Time) api.Plan {
	switch o.step {
	case stepDone:
		return api.Plan{Title: "The last restore is taken back already"}
	case stepGoBack:
		p := api.Plan{Title: "End " + o.Now.String(), Steps: []string{"PostgreSQL starts again with its data as it is. Nothing is lost."}}
		if o.gone && !o.shown().Serves {
			p.Steps[0] = fmt.Sprintf("PostgreSQL starts again where it was stopped, with the former data. What %s committed in the seconds after that is lost.", o.Now.Node)
		}
		return p
	case stepGoOn:
		j := *o.Now
		if !o.undo { // data that is lost may become that of another time
			j.To = o.to.String()
		}
		return api.Plan{Title: fmt.Sprintf("Go on with %s, begun at %s", j, told(j.Since))}
	}
	j := o.next
	p := api.Plan{Title: "Put the whole cluster back to the state of " + j.To}
	var lost string
	switch {
	case j.Undo:
		p.Title = "Put the whole cluster back to before " + o.latest().String()
		lost = fmt.Sprintf("What was committed since %s is taken back.", told(o.latest().Stopped))
	case !o.to.at.IsZero():
		lost = fmt.Sprintf("All that was committed after %s is taken back: the last %s.", j.To, api.Age(now.Sub(o.to.at)))
	case o.to.point != "":
		lost = fmt.Sprintf("All that was committed after %s is taken back.", j.To)
	default:
		lost = "No commit to a logged table is lost: the database is made again from its backup."
	}
	takes := "as long as PostgreSQL takes to stop and to start"
	if !j.Undo || j.FromStore {
		takes = fmt.Sprintf("until %s are copied and the WAL since %s is replayed; pgha backup check --now tells how long that takes", bytes(o.ready.Size), told(o.ready.Ended))
		if last != nil && last.Duration > 0 && last.Size > 0 {
			takes = fmt.Sprintf("about %s, by the last restore check", time.Duration(float64(last.Duration)*max(1, float64(o.ready.Size)/float64(last.Size))).Round(time.Second))
		}
	}
	kept := fmt.Sprintf("The present data is kept on %s, and pgha restore undo goes back to it.", j.Node)
	if j.Discard {
		kept = fmt.Sprintf("The present data is NOT kept: it is overwritten on %s. Once that has begun there is no way back but to what is in the store.", j.Node)
	}
	p.Steps = []string{
		lost,
		"Nobody can read or write meanwhile: " + takes + ".",
		kept,
		"The replicas follow, and a full backup is made.",
	}
	if o.copiesFirst() {
		during := "Writes made during the copy are discarded too."
		if j.Target == (Target{}) {
			during = "Writes made during the copy are kept."
		}
		p.Steps[1] = fmt.Sprintf("The cluster keeps serving during the copy (%s). %s Then clients are disconnected while PostgreSQL restarts.",
			takes, during)
	}
	if !o.backups {
		p.Steps[3] = "The replicas follow. Backups are off, and none is made."
	}
	p.Warning = "this is for everybody and all databases. To have single tables back, use --beside"
	if o.leader == "" {
		p.Warning += ". There is no primary now: what was written last may not be in the store"
	}
	return p
}

func (r *Restores) restoreWhole(ctx context.Context, n *node.Node, run *ops.Run, req api.RestoreRequest) (out api.Restored, err error) {
	o, err := r.outlook(ctx, n, req)
	if err != nil {
		return out, err
	}
	switch o.step {
	case stepDone:
		run.Say("the last restore is taken back already")
		return api.Restored{Node: o.Last.Node}, nil
	case stepGoBack:
		return out, r.goBack(ctx, n, run, o.gone)
	case stepGoOn:
		if !o.undo && o.Now.To != o.to.String() {
			j := *o.Now
			j.To, j.Typed, j.Target, j.ID = o.to.String(), strings.TrimSpace(req.To), o.to.asked(), time.Now().UTC().Format(idFormat)
			o.course.Now = &j
			if err := r.put(ctx, o.course, o.rev); err != nil {
				return out, err
			}
		}
		run.Say("going on with %s, begun at %s", *o.Now, told(o.Now.Since))
	case stepBegin:
		if err := r.start(ctx, n, run, o); err != nil {
			return out, err
		}
	}
	return r.travel(ctx, n, run)
}

// start does all that needs no outage, and then stores the restore in etcd.
func (r *Restores) start(ctx context.Context, n *node.Node, run *ops.Run, o outlook) error {
	if o.leader != "" {
		// The present state must stay restorable.
		run.Say("%s: archiving the newest WAL", o.leader)
		err := sealOn(ctx, n, o.leader)
		switch silent := errors.As(err, new(*pgconn.ConnectError)); {
		case err == nil:
		case o.undo, silent && o.to != target{}: // a broken database does not answer
			run.Say("the last commits may not be archived: %v", err)
			o.ready.CopiesFirst = false
		default:
			return errNotArchived(err)
		}
	}
	if o.copiesFirst() {
		if err := prepareOn(ctx, n, run, o.next); err != nil {
			return err
		}
		// The copy may have taken hours, so everything that allowed the restore is checked again.
		again := o.wish
		rev, err := r.observe(ctx, n, &again)
		if err != nil {
			return err
		}
		if step, err := decideStep(again); err != nil || step != stepBegin || again.leader != o.leader {
			return cmp.Or[error](err, cluster.Refusal(cluster.CodeConflict, "the primary changed during the copy: repeat the command"))
		}
		o.course, o.rev = again.course, rev
	}
	o.next.Actor = run.Actor()
	c := o.course
	c.Last, c.Now = o.latest(), &o.next
	if err := r.put(ctx, c, o.rev); err != nil {
		return err
	}
	n.Event(api.EventRecovery, "", run.Actor(), "%s has begun", o.next)
	return nil
}

// travel takes the cluster through the phases that are left.
func (r *Restores) travel(ctx context.Context, n *node.Node, run *ops.Run) (out api.Restored, err error) {
	for {
		c, rev, err := r.course.Await(ctx)
		if err != nil {
			return out, err
		}
		if c.Now == nil {
			return out, cluster.Refusal(cluster.CodeConflict, "the restore was ended by somebody else: see pgha events")
		}
		j := *c.Now
		m, err := n.Member(j.Node)
		if err != nil {
			return out, cluster.Refusal(cluster.CodeConflict, "%s is no member any more, and %s was made there: pgha restore undo", j.Node, j)
		}
		run.Leaves("%s has not ended: go on with %s, see pgha status", j, j.command())
		var with []clientv3.Op
		switch j.Phase {
		case phaseReplicas:
			if err := haltReplicas(ctx, n, run, j); err != nil {
				return out, errors.Join(err, r.goBack(ctx, n, run, false))
			}
			j.Phase = phaseRestore
		case phaseRestore:
			done, err := r.rebuildOn(ctx, n, run, m, &j)
			if err != nil {
				return out, errors.Join(refusalOf(j.Node, err), r.goBack(ctx, n, run, false))
			}
			if j.Phase = phasePlace; !j.Discard {
				run.Say("%s: the restored data is verified: %d databases, %s%s", j.Node, done.Databases, bytes(done.Size), lastCommit(done.Newest))
				j.Newest = done.Newest
			}
		case phasePlace:
			if j.Discard {
				run.Say("%s: making the present data into the state of %s", m.Name, cmp.Or(j.To, "before the last restore"))
				_, err = follow(ctx, n, run, m, func() (Rebuilt, error) { return RebuildTask.On(ctx, n, m, node.None{}) })
			}
			var done Rebuilt
			if err == nil {
				done, err = SwapTask.On(ctx, n, m, node.None{})
			}
			if err != nil {
				run.Leaves("%s", j.waysOut(node.RemoveCommand(n.Status(ctx).Members, j.Node)))
				return out, refusalOf(j.Node, err)
			}
			t, former := turn{At: j.Stopped, From: j.From, To: done.Timeline, What: j.String(), Node: j.Node, Aside: j.Aside}, "the former data is in "+j.Aside
			if j.Newest = done.Newest; j.Discard {
				t.Aside, former = "", "the former data was overwritten"
			}
			run.Say("%s: it is in place; %s", j.Node, former)
			done.report(func(format string, args ...any) { run.Say("%s: %s", j.Node, fmt.Sprintf(format, args...)) })
			c.Turns = append(c.Turns, t)
			with = forgetHistory(n, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover)
			n.Event(api.EventRecovery, j.Node, run.Actor(), "%s: the database has another state now%s; %s", j, lastCommit(done.Newest), former)
			j.Phase = phaseStart
		case phaseStart:
			if err := awaitPrimary(ctx, n, run, j.Node); err != nil {
				return out, err
			}
			run.Say("%s: clients are served", j.Node)
			j.Phase = phaseFollow
		case phaseFollow:
			if out, err = r.finish(ctx, n, run, m, j); err != nil {
				return out, err
			}
			c.Now, c.Last = nil, &j
			if err := r.put(ctx, c, rev); err != nil {
				return out, err
			}
			run.Leaves("")
			// The status that is shown next tells of it.
			for begun := time.Now(); n.World().Restoring != nil && time.Since(begun) < ops.FreshTimeout && node.Sleep(ctx, 50*time.Millisecond); {
				n.Wake()
			}
			return out, nil
		}
		c.Now = &j
		if err := r.put(ctx, c, rev, with...); err != nil {
			return out, err
		}
	}
}

// forgetHistory deletes what Patroni keeps of another history than the data has that is to serve,
// and by which nobody could take over.
func forgetHistory(n *node.Node, keys ...string) (ops []clientv3.Op) {
	for _, key := range keys {
		ops = append(ops, clientv3.OpDelete(patroni.Prefix(n.Config.Cluster)+key))
	}
	return ops
}

func lastCommit(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ", its last commit is of " + told(at)
}

// haltReplicas stops all that could take over, before the primary stops.
func haltReplicas(ctx context.Context, n *node.Node, run *ops.Run, j journey) error {
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData || m.Name == j.Node {
			continue
		}
		run.Say("%s: stopping PostgreSQL", m.Name)
		if _, err := HaltTask.On(ctx, n, m, node.None{}); err != nil {
			return refusalOf(m.Name, err)
		}
	}
	if j.Undo {
		return nil // it has its data from where it was moved aside
	}
	l, err := n.Leadership(ctx)
	switch {
	case err != nil:
		return err
	case l.Record.Owner != j.Node:
		return cluster.Refusal(cluster.CodeConflict, "%s is not the primary any more: repeat the command", j.Node)
	case l.Serving() == "" && j.Target == Target{}:
		return cluster.Refusal(cluster.CodeConflict, "the primary %s was lost meanwhile, and what was written last may be on its disk alone: see pgha status", j.Node)
	}
	return nil
}

// rebuildOn stops the primary, and makes the other state beside its data.
func (r *Restores) rebuildOn(ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member, j *journey) (out Rebuilt, err error) {
	run.Say("%s: stopping PostgreSQL; the outage begins", m.Name)
	halted, err := HaltTask.On(ctx, n, m, node.None{})
	if err != nil {
		return out, err
	}
	j.Stopped, j.From, j.Segment, j.Clean = halted.At, halted.Timeline, halted.Segment, halted.Clean
	switch {
	case j.Discard:
		run.Say("%s: bringing all WAL to the store", m.Name)
	case j.FromStore:
		run.Say("%s: making the state before the last restore from the store, as what was moved aside is gone or cannot go on", m.Name)
	case j.Undo:
		run.Say("%s: having the former data go on, with a history of its own", m.Name)
	default:
		run.Say("%s: archiving the last WAL and completing the state of %s", m.Name, j.To)
	}
	return follow(ctx, n, run, m, func() (Rebuilt, error) { return RebuildTask.On(ctx, n, m, node.None{}) })
}

// goBack ends a journey on which nothing was moved yet: PostgreSQL starts again with its
// data as it was. It is for those who were cut off, too. lost says that the node with the
// other state is no member any more.
func (r *Restores) goBack(ctx context.Context, n *node.Node, run *ops.Run, lost bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), goBackTimeout)
	defer cancel()
	c, rev, err := r.course.Await(ctx)
	if err != nil {
		return err
	}
	if c.Now == nil {
		return nil
	}
	j := *c.Now
	if j.Phase != phaseReplicas && j.Phase != phaseRestore && !lost {
		return nil
	}
	var with []clientv3.Op
	if lost && !c.shown().Serves { // the replicas were stopped before it, and are not in sync
		with = forgetHistory(n, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover, patroni.KeyHistory)
	}
	c = c.back()
	if err := r.put(ctx, c, rev, with...); err != nil {
		return err
	}
	run.Say("going back: PostgreSQL starts again with its data as it was")
	n.Event(api.EventRecovery, "", run.Actor(), "%s has ended: PostgreSQL goes on with its data as it was", j)
	run.Leaves("PostgreSQL starts again with its data as it was: pgha status")
	err = ops.Until(ctx, run, time.Second, "wait for the primary", func(ctx context.Context) (string, bool, error) {
		l, err := n.Leadership(ctx)
		return "", err == nil && l.Serving() != "", nil
	})
	if err == nil {
		run.Leaves("the database is as it was")
	}
	return err
}

// awaitPrimary waits until clients are served by a node.
func awaitPrimary(ctx context.Context, n *node.Node, run *ops.Run, name string) error {
	wake, since := switchover.Waker(n), time.Now()
	return ops.Until(ctx, run, 200*time.Millisecond, "wait for PostgreSQL on "+name, func(ctx context.Context) (string, bool, error) {
		if l, err := n.Leadership(ctx); err == nil && l.Serving() == name {
			return "", true, nil
		}
		wake(ctx, name)
		if time.Since(since) > time.Minute {
			return "for PostgreSQL on " + name + " longer than it should take: pgha logs patroni there", false, nil
		}
		return "for PostgreSQL to start on " + name, false, nil
	})
}

// finish sees to it that the new history is in the store, and that the replicas follow it.
func (r *Restores) finish(ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member, j journey) (out api.Restored, err error) {
	out = api.Restored{Node: j.Node, To: j.To, Newest: j.Newest, Aside: filepath.Join(filepath.Dir(filepath.Clean(n.Config.Postgres.DataDir)), j.Aside), Until: j.Stopped.Add(keepFormer)}
	run.Leaves("the database serves, but its new history is not in the store yet: repeat %s", j.command())
	run.Say("%s: bringing the new history to the store", j.Node)
	if err := sealOn(ctx, n, j.Node); err != nil && !errors.Is(err, errGivenUp) { // backups may be off by now
		return out, fmt.Errorf("bring the new history to the store: %w", err)
	}
	s, err := StoredTask.On(ctx, n, m, node.None{})
	if err != nil {
		return out, refusalOf(j.Node, err)
	}
	if out.Timeline = s.Timeline; !s.Whole {
		return out, fmt.Errorf("the history of timeline %d has not got to the store: see pgha logs postgres on %s", s.Timeline, j.Node)
	}
	run.Leaves("the database serves, and the replicas do not follow yet: pgha status")
	for _, other := range n.World().Members {
		if other.Role != cluster.RoleData || other.Name == j.Node {
			continue
		}
		wait, cancel := context.WithTimeoutCause(ctx, followTakes, fmt.Errorf("not within %s", followTakes))
		err := switchover.WaitFollows(wait, n, run, n.World().Settings.Async, other.Name, j.Node)
		cancel()
		if ctx.Err() != nil {
			return out, err
		}
		if err != nil {
			run.Say("%s does not follow yet. If it is copied again, it goes on by itself; else pgha reinit %s: see pgha status", other.Name, other.Name)
		}
	}
	if backsUp(n) {
		run.Say("a full backup follows by itself")
	}
	if j.Discard {
		out.Aside, out.Until = "", time.Time{}
		return out, nil
	}
	run.Say("the former data is in %s on %s until %s, or until the disk needs the room", out.Aside, j.Node, told(out.Until))
	if !j.Undo {
		run.Say("until then pgha restore undo goes back to it")
	}
	return out, nil
}
