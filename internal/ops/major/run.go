package major

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

const (
	// pausePoll is the pause between two looks while nobody can write.
	pausePoll = 200 * time.Millisecond
	// besides is what the pause takes beside the databases' definitions: the stops and starts
	// of PostgreSQL, and that of pgha.
	besides = 10 * time.Second
)

// outlook is a wish with what it comes to.
type outlook struct {
	step
	now    course
	rev    int64
	from   int
	leader string
	keeper string
	size   uint64
	ends   []string // what is not taken over, with what to do about it
}

func (m *Majors) outlook(ctx context.Context, req api.MajorRequest) (o outlook, err error) {
	if o.now, o.rev, err = m.course.Fresh(ctx); err != nil {
		return o, err
	}
	o.step, err = decideStep(o.now, req)
	if err == nil && o.step == stepBack {
		err = m.lookBack(ctx, o.now, req.Discard)
	}
	if err != nil || o.step != stepBegin {
		return o, err
	}
	seen := observation{now: o.now, facts: map[string]Facts{}, silent: map[string]error{}}
	if seen.Observation, _, err = switchover.Observe(ctx, m.n); err != nil {
		return o, err
	}
	st := m.n.Status(ctx)
	seen.health, seen.verdict = st.Health, st.Verdict
	if st.OnlyReadOnly { // operators often freeze a database before an upgrade
		seen.health = api.Healthy
	}
	for name, a := range LookTask.OnAll(ctx, m.n, Wish{From: m.n.Config.PGMajor(), To: req.To}) {
		if seen.facts[name] = a.Value; a.Err != nil {
			seen.silent[name] = a.Err
		}
	}
	o.leader, o.size = seen.Leader, seen.facts[seen.Leader].Size
	if o.from, o.keeper, err = decideReady(seen, req.To); err != nil {
		return o, err
	}
	if o.ends, err = m.endsLogical(ctx, o.leader, o.from); err != nil {
		return o, err
	}
	doubtful, err := m.host.Doubtful(ctx)
	if err == nil && len(doubtful) > 0 {
		err = cluster.Refusal(cluster.CodeConflict, "indexes may be in an order of text that is no longer valid, which nobody could see afterwards: fix them first: %s", strings.Join(doubtful, "; "))
	}
	return o, err
}

// lookBack refuses a way back that could not be gone.
func (m *Majors) lookBack(ctx context.Context, c course, discard bool) error {
	if _, err := m.n.Member(c.Keeper); err != nil {
		return cluster.Refusal(cluster.CodeConflict, "%s, which had the data of PostgreSQL %d, is no member any more: there is no way back", c.Keeper, c.From)
	}
	l, err := m.n.Leadership(ctx)
	if err != nil {
		return err
	}
	facts := map[string]Facts{}
	for name, a := range LookTask.OnAll(ctx, m.n, Wish{From: c.To, To: c.From}) {
		if a.Err == nil {
			facts[name] = a.Value
		} else if name == c.Keeper {
			return fmt.Errorf("%s, which has the data of PostgreSQL %d, cannot be asked: start it first: %w", name, c.From, a.Err)
		}
	}
	return decideReturn(c, l.Record.Owner, facts, discard)
}

func (m *Majors) plan(ctx context.Context, _ *node.Node, req api.MajorRequest) (api.Plan, error) {
	o, err := m.outlook(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	return o.words(req), nil
}

// words tell what a wish comes to, and what it costs.
func (o outlook) words(req api.MajorRequest) api.Plan {
	c := o.now
	switch o.step {
	case stepDone:
		return api.Plan{Title: "Nothing: it is as you wish"}
	case stepWait:
		return api.Plan{Title: "Wait for " + c.shown().String()}
	case stepFinish:
		return api.Plan{
			Title:   fmt.Sprintf("Remove PostgreSQL %d", c.From),
			Steps:   []string{fmt.Sprintf("Its data and its packages are removed from every data node. PostgreSQL %d goes on.", c.To)},
			Warning: fmt.Sprintf("there is no way back to PostgreSQL %d then", c.From),
		}
	case stepBack, stepLeave:
		later := fmt.Sprintf("what was written to PostgreSQL %d is only kept aside, on the node that is the primary now", c.To)
		if c.Discard || req.Discard {
			later = fmt.Sprintf("what was written to PostgreSQL %d is deleted", c.To)
		}
		return api.Plan{
			Title: fmt.Sprintf("Go back to PostgreSQL %d", c.From),
			Steps: []string{
				fmt.Sprintf("All that was written since %s is taken back.", c.Cut.Local().Format(time.DateTime)),
				fmt.Sprintf("%s starts with the data that it has kept; the others copy it.", c.Keeper),
			},
			Clients: "They wait for some seconds.",
			Warning: later,
		}
	}
	p := api.Plan{
		Title: fmt.Sprintf("Upgrade PostgreSQL %d to %d", o.from, req.To),
		Steps: []string{
			fmt.Sprintf("PostgreSQL %d is installed beside %d, and all of it is tried while clients work.", req.To, o.from),
		},
	}
	if req.Check {
		for _, text := range o.ends {
			p.Steps = append(p.Steps, "The upgrade itself: "+text)
		}
		p.Clients = "They notice nothing."
		return p
	}
	p.Steps = append(p.Steps,
		fmt.Sprintf("All PostgreSQL stop, and %s takes the data over in place.", o.leader),
		fmt.Sprintf("%s keeps its data as the way back (pgha upgrade postgres --back), and copies that of %s.", o.keeper, o.leader),
	)
	p.Steps = append(p.Steps, o.ends...)
	p.Clients = "They wait while the data is taken over, for seconds whatever its size; sessions end."
	p.Warning = fmt.Sprintf("until %s has its copy, what is written then is on %s alone", o.keeper, o.leader)
	return p
}

// run is the operation. All that must not wait for an operator goes on by itself when it is
// cut off: see [Majors.Follow] and [Majors.Carry].
func (m *Majors) run(ctx context.Context, n *node.Node, run *ops.Run, req api.MajorRequest) (out api.MajorResult, err error) {
	m.unanswered.Add(1)
	run.Then(func() {
		m.unanswered.Add(-1)
		n.Wake()
	})
	c, _, err := m.course.Fresh(ctx)
	if err != nil {
		return out, err
	}
	if c.takesBack() { // this operation has the lock: whoever began it is gone
		run.Say("what was begun before was cut off: PostgreSQL %d goes on first", c.From)
		if err := m.goBack(ctx, run, errors.New("the command was cut off")); err != nil {
			return out, err
		}
	}
	o, err := m.outlook(ctx, req)
	if err != nil {
		return out, err
	}
	out.From, out.To = o.now.From, o.now.To
	switch o.step {
	case stepDone:
		run.Say("there is nothing to do")
		return out, nil
	case stepFinish:
		return out, m.finish(ctx, run, o)
	case stepBack:
		return out, m.back(ctx, run, o, req.Discard, &out)
	case stepLeave:
		return out, m.leave(ctx, run, o.now, &out)
	case stepWait:
		return out, m.wait(ctx, run, &out)
	}
	out.From, out.To = o.from, req.To
	return out, m.upgrade(ctx, n, run, o, req, &out)
}

func (m *Majors) upgrade(ctx context.Context, n *node.Node, run *ops.Run, o outlook, req api.MajorRequest, out *api.MajorResult) error {
	w := Wish{From: o.from, To: req.To}
	primary, err := n.Member(o.leader)
	if err != nil {
		return err
	}
	run.Say("installing PostgreSQL %d beside %d", w.To, w.From)
	for name, a := range InstallTask.OnAll(ctx, n, w) {
		if a.Err != nil {
			return fmt.Errorf("install PostgreSQL %d on %s: %w", w.To, name, a.Err)
		}
	}
	run.Say("%s: trying all of it while clients work", primary.Name)
	tried, err := RehearseTask.On(ctx, n, primary, Wish{From: w.From, To: w.To, Try: req.Check})
	if err != nil {
		return err
	}
	if len(tried.Refusals) > 0 {
		return cluster.Refusal(cluster.CodeConflict, "PostgreSQL %d cannot take these databases over: %s", w.To, strings.Join(tried.Refusals, "; "))
	}
	out.Remarks, out.Pause = slices.Concat(o.ends, tried.Remarks), tried.Schema+besides
	for _, remark := range out.Remarks {
		run.Say("%s", remark)
	}
	run.Say("nobody will be able to write for about %s", out.Pause.Round(time.Second))
	if req.Check {
		run.Say("it can be done: pgha upgrade postgres --to %d", w.To)
		return nil
	}
	out.Pause = 0
	for _, name := range []string{o.leader, o.keeper} { // the stop makes another one, which is then short
		if member, err := n.Member(name); err == nil {
			if _, err := switchover.CheckpointTask.On(ctx, n, member, node.None{}); err != nil {
				return fmt.Errorf("write a checkpoint on %s: %w", name, err)
			}
		}
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return err
	}
	if l.Serving() != o.leader {
		return cluster.Refusal(cluster.CodeConflict, "%s is not the primary any more: repeat the command", o.leader)
	}
	c := course{Phase: phaseReady, From: w.From, To: w.To, Node: o.leader, Keeper: o.keeper, OldID: l.View.SystemID, Changed: o.now.Changed, Since: time.Now().UTC().Truncate(time.Second), Actor: run.Actor(), Lacks: tried.Lacks}
	run.Leaves("PostgreSQL %d goes on by itself with its data as it was: pgha status", w.From)
	if err := m.put(ctx, c, o.rev, nil); err != nil {
		return err
	}
	n.Event(api.EventUpgrade, "", run.Actor(), "the upgrade of PostgreSQL %d to %d has begun", w.From, w.To)
	if err := m.takeOver(ctx, n, run, primary); err != nil {
		return errors.Join(err, m.goBack(ctx, run, err))
	}
	return m.wait(ctx, run, out)
}

// takeOver is what happens while nobody can write. Whatever fails in it is taken back.
func (m *Majors) takeOver(ctx context.Context, n *node.Node, run *ops.Run, primary cluster.Member) error {
	for name, a := range ReadyTask.OnAll(ctx, n, node.None{}) {
		if a.Err != nil {
			return fmt.Errorf("prepare %s: %w", name, a.Err)
		}
	}
	letGo := switchover.Hold(ctx, n, run, primary)
	defer letGo()
	c, err := m.move(ctx, phaseReady, func(c *course) { c.Phase, c.Cut = phaseHalt, time.Now().UTC() })
	if err != nil {
		return err
	}
	run.Say("%s: stopping PostgreSQL %d", c.Node, c.From)
	stopped, err := HaltTask.On(ctx, n, primary, node.None{})
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(n.World().Members), func(o cluster.Member) bool { return o.Role != cluster.RoleData || o.Name == c.Node })
	for name, a := range HaltTask.OnThese(ctx, n, others, node.None{}) {
		if a.Err != nil {
			return fmt.Errorf("stop %s: %w", name, a.Err)
		}
		if name == c.Keeper {
			if err := decideEqual(name, stopped, a.Value); err != nil {
				return err
			}
		}
	}
	if _, err := m.move(ctx, phaseHalt, func(c *course) { c.Phase, c.Checkpoint = phaseLink, stopped.Checkpoint }); err != nil {
		return err
	}
	run.Say("%s has all that was written; PostgreSQL %d takes over the data of %s", c.Keeper, c.To, c.Node)
	linked, err := LinkTask.On(ctx, n, primary, node.None{})
	if err != nil {
		return err
	}
	// From here on the old data must not become the cluster's by itself.
	if err := m.swap(ctx, phaseLink, c.OldID, linked.SystemID, func(c *course) { c.Phase, c.NewID = phaseStart, linked.SystemID }); err != nil {
		return err
	}
	run.Leaves("PostgreSQL %d starts by itself: pgha status, and repeat the command", c.To)
	run.Say("%s: starting PostgreSQL %d", c.Node, c.To)
	return nil
}

// move changes how far it is, if it is still in a phase.
func (m *Majors) move(ctx context.Context, from phase, change func(*course)) (course, error) {
	c, rev, err := m.course.Await(ctx)
	if err != nil {
		return c, err
	}
	if c.Phase != from {
		return c, cluster.Refusal(cluster.CodeConflict, "the upgrade was ended by somebody else: see pgha events")
	}
	change(&c)
	return c, m.put(ctx, c, rev, nil)
}

// swap is move, and at the same time makes another database the cluster's.
func (m *Majors) swap(ctx context.Context, from phase, old, id string, change func(*course)) error {
	c, rev, err := m.course.Await(ctx)
	if err != nil {
		return err
	}
	if c.Phase != from {
		return cluster.Refusal(cluster.CodeConflict, "the upgrade was ended by somebody else: see pgha events")
	}
	change(&c)
	c.Changed = time.Now().UTC()
	prefix := patroni.Prefix(m.n.Config.Cluster)
	with := []clientv3.Op{clientv3.OpPut(prefix+patroni.KeyInitialize, id)}
	// They are of the other history, by which nobody could take over.
	for _, key := range []string{patroni.KeyHistory, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover} {
		with = append(with, clientv3.OpDelete(prefix+key))
	}
	return m.put(ctx, c, rev, []clientv3.Cmp{clientv3.Compare(clientv3.Value(prefix+patroni.KeyInitialize), "=", old)}, with...)
}

// goBack has PostgreSQL go on as it was, if the new version has not started.
func (m *Majors) goBack(ctx context.Context, run *ops.Run, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Minute)
	defer cancel()
	if err := m.giveUp(ctx, api.OneLine(why.Error())); err != nil {
		return err
	}
	c, _, err := m.course.Await(ctx)
	if err != nil || c.Phase != phaseGaveUp {
		return err
	}
	run.Say("going back: PostgreSQL %d goes on with its data as it was", c.From)
	err = ops.Until(ctx, run, pausePoll, "wait for the primary", func(ctx context.Context) (string, bool, error) {
		l, err := m.n.Leadership(ctx)
		return "", err == nil && l.Serving() != "", nil
	})
	if err == nil {
		run.Leaves("PostgreSQL %d serves, and nothing is lost", c.From)
	}
	return err
}

// wait tells how far it is until it is over, or this host's daemon has to start anew for it.
func (m *Majors) wait(ctx context.Context, run *ops.Run, out *api.MajorResult) error {
	wake := switchover.Waker(m.n)
	served := false
	return ops.Until(ctx, run, pausePoll, "wait for the upgrade of PostgreSQL", func(ctx context.Context) (string, bool, error) {
		c, _, err := m.course.Fresh(ctx)
		if err != nil {
			return "", false, nil // etcd may just start anew
		}
		if c.Phase == phaseGaveUp {
			return "", false, fmt.Errorf("the upgrade was given up: %s", c.Why)
		}
		if major := decideMajor(c, m.n.Config.Name); major != 0 && major != m.n.Config.PGMajor() {
			out.Again = true
			return "", true, nil
		}
		if !c.Served.IsZero() && !served && c.Phase != phaseFollow {
			served, out.Pause = true, c.Served.Sub(c.Cut)
			run.Say("PostgreSQL %d serves; nobody could write for %s", c.To, out.Pause.Round(100*time.Millisecond))
			run.Leaves("PostgreSQL %d serves, and goes on by itself: pgha status", c.To)
		}
		switch c.Phase {
		case phaseStart:
			wake(ctx, c.Node)
			return "for PostgreSQL on " + c.Node, false, nil
		case phaseCopy:
			return fmt.Sprintf("until the others have copied %s", c.Node), false, nil
		case phaseBack:
			wake(ctx, c.Keeper)
			return "for PostgreSQL on " + c.Keeper, false, nil
		case phaseFollow:
			return "until the others follow " + c.Keeper, false, nil
		case phaseKept:
			run.Say("PostgreSQL %d's data is kept on %s: pgha upgrade postgres --back goes back to it, and --finish removes it", c.From, c.Keeper)
		}
		return "", true, nil
	})
}

// back has the cluster go on with the old version, from where that was stopped.
func (m *Majors) back(ctx context.Context, run *ops.Run, o outlook, discard bool, out *api.MajorResult) error {
	l, err := m.n.Leadership(ctx)
	if err != nil {
		return err
	}
	c := o.now
	c.Phase, c.Discard = phaseTurn, discard
	if err := m.put(ctx, c, o.rev, nil); err != nil {
		return err
	}
	for name, a := range ReadyTask.OnAll(ctx, m.n, node.None{}) {
		if a.Err != nil {
			run.Say("%s: clients may see errors: %v", name, a.Err)
		}
	}
	if l.Serving() != "" {
		if primary, err := m.n.Member(l.Serving()); err == nil {
			defer switchover.Hold(ctx, m.n, run, primary)()
		}
	}
	if c, err = m.move(ctx, phaseTurn, func(c *course) { c.Phase, c.Last = phaseLeave, l.Record.Owner }); err != nil {
		return err
	}
	m.n.Event(api.EventRecovery, "", run.Actor(), "the way back to PostgreSQL %d has begun: what was written since %s is taken back", c.From, c.Cut.Format(time.RFC3339))
	return m.leave(ctx, run, c, out)
}

// leave stops the new version everywhere, and has the old one start where its data was kept.
func (m *Majors) leave(ctx context.Context, run *ops.Run, c course, out *api.MajorResult) error {
	run.Leaves("PostgreSQL %d stops: go on with pgha upgrade postgres --back", c.To)
	run.Say("stopping PostgreSQL %d", c.To)
	for name, a := range HaltTask.OnAll(ctx, m.n, node.None{}) {
		// Whoever is away finds that it must not start.
		if a.Err != nil && name == c.Keeper {
			return fmt.Errorf("stop %s: %w", name, a.Err)
		}
		if a.Err != nil {
			run.Say("%s: %v", name, a.Err) // its gate is shut before another one's opens
		}
	}
	if err := m.swap(ctx, phaseLeave, c.NewID, c.OldID, func(c *course) { c.Phase, c.Served = phaseBack, time.Time{} }); err != nil {
		return err
	}
	run.Leaves("PostgreSQL %d starts by itself on %s: pgha status", c.From, c.Keeper)
	run.Say("%s: starting PostgreSQL %d with the data that was kept", c.Keeper, c.From)
	return m.wait(ctx, run, out)
}

// finish removes the old version from all nodes.
func (m *Majors) finish(ctx context.Context, run *ops.Run, o outlook) error {
	c := o.now
	run.Leaves("PostgreSQL %d may be removed from some nodes: repeat the command", c.From)
	for name, a := range ForgetTask.OnAll(ctx, m.n, Wish{From: c.From, To: c.To}) {
		if a.Err != nil {
			return fmt.Errorf("remove PostgreSQL %d from %s: %w", c.From, name, a.Err)
		}
		run.Say("%s: PostgreSQL %d was removed", name, c.From)
	}
	if _, err := m.move(ctx, phaseKept, func(c *course) { *c = course{Changed: c.Changed} }); err != nil {
		return err
	}
	run.Leaves("")
	m.n.Event(api.EventUpgrade, "", run.Actor(), "PostgreSQL %d was removed; there is no way back to it", c.From)
	return nil
}
