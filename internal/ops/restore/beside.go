package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/pgbackrest"
)

// listTakes is for how long a node may look at the store: one with many terabytes of WAL
// takes minutes to list it.
const listTakes = time.Hour

// What a node does on its host.
var (
	// LookTask says whether a node can show the past, and what it shows.
	LookTask = node.Task[LookRequest, Look]{Name: "look-at-past", Limit: listTakes, Pressing: true}
	// ShowTask shows the past beside the living database, and ends when it is there.
	ShowTask = node.Task[Target, api.Beside]{Name: "show-past"}
	// ProgressTask tells how far what a node restores is. It asks no store.
	ProgressTask = node.Task[node.None, Progress]{Name: "past-progress", Limit: 5 * time.Second}
	// DropTask ends it and removes its data.
	DropTask = node.Task[node.None, Look]{Name: "drop-past", Limit: 5 * time.Minute}
)

// Target is what to go back to, as a node is asked for it; empty: the newest state.
type Target struct {
	At    time.Time `json:"at,omitzero"`
	Point string    `json:"point,omitempty"`
	// Timeline is followed to its end; 0: the one that was in force at that time.
	Timeline uint32 `json:"timeline,omitempty"`
}

func (t Target) target() target { return target{t.At, t.Point, t.Timeline} }

func (t target) asked() Target { return Target{t.at, t.point, t.timeline} }

// LookRequest asks for what there is, and with a target for whether that can be reached.
type LookRequest struct {
	To *Target `json:"to,omitempty"`
}

// Look is what a node shows, and how it would show a target.
type Look struct {
	Beside *api.Beside `json:"beside,omitempty"`
	Busy   string      `json:"busy,omitempty"`   // what is under way
	Backup string      `json:"backup,omitempty"` // to begin with
	Ended  time.Time   `json:"ended,omitzero"`   // when it was whole
	Size   int64       `json:"size,omitempty"`
	Free   int64       `json:"free,omitempty"`
}

// Serve has this node show the past for others.
func (r *Restores) Serve() {
	LookTask.Serve(r.n, r.look)
	ShowTask.Serve(r.n, r.show)
	ProgressTask.Serve(r.n, func(context.Context, node.None) (Progress, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.done, nil
	})
	DropTask.Serve(r.n, r.drop)
	CheckTask.Serve(r.n, r.check)
	r.serveWhole()
}

// shown is what is beside the living database now; nil: nothing.
func (r *Restores) shown() *api.Beside {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.beside == nil {
		return nil
	}
	told := r.beside.told
	return &told
}

func (r *Restores) look(ctx context.Context, req LookRequest) (Look, error) {
	l := Look{Beside: r.shown()}
	r.mu.Lock()
	l.Busy = r.busy
	r.mu.Unlock()
	if req.To == nil {
		return l, nil
	}
	plan, err := r.reach(ctx, req.To.target())
	if err != nil {
		return l, explained(err)
	}
	begin := plan.first()
	l.Backup, l.Ended, l.Size = begin.Label, begin.Stop, begin.Size
	l.Free, err = r.free()
	return l, err
}

// reach plans a recovery into a scratch server, if there is room for it.
func (r *Restores) reach(ctx context.Context, t target) (recoveryPlan, error) {
	plan, err := r.find(ctx, t)
	if err != nil {
		return plan, err
	}
	free, err := r.free()
	if err == nil {
		err = decideRoom(free, plan.first().Size)
	}
	return plan, err
}

func (r *Restores) show(ctx context.Context, to Target) (api.Beside, error) {
	t := to.target()
	ctx, end, err := r.begin(ctx, "the state of "+t.String())
	if err != nil {
		return api.Beside{}, err
	}
	defer end()
	if there := r.shown(); there != nil {
		return api.Beside{}, taken(*there)
	}
	plan, err := r.reach(ctx, t)
	if err != nil {
		return api.Beside{}, explained(err)
	}
	got, err := r.place(besideName).restoreScratch(ctx, plan, true, r.hears())
	if err != nil {
		return api.Beside{}, explained(err)
	}
	told := api.Beside{
		Node: r.n.Config.Name, To: t.String(), Newest: got.Newest, Backup: got.from.Label, Size: got.from.Size,
		Since: time.Now().UTC().Truncate(time.Second), SocketDir: got.SocketDir(), Warning: got.Warning,
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.beside = &past{got.scratch, told}
	return told, nil
}

// drop ends what is beside the living database, and tells what it was.
func (r *Restores) drop(ctx context.Context, _ node.None) (Look, error) {
	there := r.shown()
	if there == nil {
		return Look{}, nil
	}
	ctx, end, err := r.begin(context.WithoutCancel(ctx), "the end of the state of "+there.To)
	if err != nil {
		return Look{}, err
	}
	defer end()
	r.mu.Lock()
	s := r.beside
	r.mu.Unlock()
	if s == nil {
		return Look{}, nil // somebody was faster
	}
	if err := s.stop(ctx); err != nil {
		return Look{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.beside = nil
	return Look{Beside: there}, nil
}

// taken says that there is another past already.
func taken(b api.Beside) error {
	return cluster.Refusal(cluster.CodeConflict, "%s shows the state of %s already: look at it with pgha psql --beside there, or end it with pgha restore drop", b.Node, b.To)
}

// choice is what is looked at before a node shows the past.
type choice struct {
	to     target
	leader string   // "": there is none
	order  []string // the data nodes
	looks  map[string]node.Answer[Look]
}

// decideHost names the node that shows a target: a replica's, where it disturbs nobody, or
// the primary's if no other can. There is one past at a time, and who asks for the same
// once more gets it.
func decideHost(c choice) (name string, there *api.Beside, err error) {
	for _, name := range c.order {
		b := c.looks[name].Value.Beside
		switch {
		case b == nil:
		case b.To == c.to.String() && c.to != target{}: // the newest state is another one by now
			return name, b, nil
		default:
			return "", nil, taken(*b)
		}
	}
	var why error
	for _, primary := range []bool{false, true} {
		for _, name := range c.order {
			if (name == c.leader) != primary {
				continue
			}
			a := c.looks[name]
			if a.Err == nil {
				return name, nil, nil
			}
			if why == nil {
				why = refusalOf(name, a.Err)
			}
		}
	}
	return "", nil, why
}

// refusalOf is why a node cannot do something, and names it where the error does not.
func refusalOf(name string, err error) error {
	if errors.As(err, new(*cluster.Error)) || errors.Is(err, node.ErrSilent) {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// explained has what pgBackRest refuses reach who has asked, from another node too.
func explained(err error) error {
	var e *pgbackrest.Error
	if errors.As(err, &e) {
		return cluster.Refusal(cluster.CodeUnavailable, "%s", e.Message)
	}
	return err
}

// choose decides which node shows what is asked for.
func choose(ctx context.Context, n *node.Node, req api.BesideRequest) (choice, string, *api.Beside, error) {
	t, err := parseTarget(req.To, asked(req.Asked), time.Local)
	if err != nil {
		return choice{}, "", nil, err
	}
	c := choice{to: t, order: n.DataNodes()}
	o, _, err := switchover.Observe(ctx, n)
	if err == nil {
		c.leader = o.Leader // without one the past can be shown all the same
	}
	c.looks = LookTask.OnAll(ctx, n, LookRequest{new(t.asked())})
	name, there, err := decideHost(c)
	return c, name, there, err
}

func (r *Restores) planBeside(ctx context.Context, n *node.Node, req api.BesideRequest) (api.Plan, error) {
	c, name, there, err := choose(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Show the state of %s beside the living database, on %s", c.to, name)}
	if there != nil {
		return p, nil
	}
	l := c.looks[name].Value
	p.Steps = []string{
		fmt.Sprintf("The backup of %s is copied, %s; %s are free.", told(l.Ended), bytes(l.Size), bytes(l.Free)),
		"The WAL after it is replayed up to there.",
		fmt.Sprintf("It can be read on %s with pgha psql --beside, until pgha restore drop.", name),
	}
	p.Steps = append(p.Steps, besideLosses(ctx, n, c.leader)...)
	if name == c.leader {
		p.Warning = name + " is the primary: the copy takes some of its disk's time"
	}
	return p, nil
}

func (r *Restores) showBeside(ctx context.Context, n *node.Node, run *ops.Run, req api.BesideRequest) (api.Beside, error) {
	c, name, there, err := choose(ctx, n, req)
	if err != nil {
		return api.Beside{}, err
	}
	if there != nil {
		run.Say("%s shows the state of %s since %s", name, there.To, told(there.Since))
		return *there, nil
	}
	m, err := n.Member(name)
	if err != nil {
		return api.Beside{}, err
	}
	seal(ctx, n, c.leader, run)
	run.Leaves("%s removes what it has copied", name)
	run.Say("%s: copying the backup of %s (%s)", name, told(c.looks[name].Value.Ended), bytes(c.looks[name].Value.Size))
	b, err := follow(ctx, n, run, m, func() (api.Beside, error) { return ShowTask.On(ctx, n, m, c.to.asked()) })
	if err != nil {
		return b, refusalOf(name, err)
	}
	run.Leaves("")
	if b.Newest.IsZero() {
		run.Say("%s: the state of %s is there", name, b.To)
	} else {
		run.Say("%s: the state of %s is there; its last commit is of %s", name, b.To, told(b.Newest))
	}
	sayWarning(run.Say, b.Warning)
	n.Event(api.EventOperation, name, run.Actor(), "the state of %s is shown beside the database", b.To)
	return b, nil
}

// follow runs do and reports the progress of the node's restore.
func follow[T any](ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member, do func() (T, error)) (T, error) {
	return ops.WithProgress(run, m.Name, func() (float64, string) {
		p, _ := ProgressTask.On(ctx, n, m, node.None{}) // without an answer there is no progress line
		if p.Replayed != "" {
			return 0, replayedText + p.Replayed
		}
		return p.Copied, ""
	}, do)
}

const replayedText = "replayed the WAL file "

// there lists what the data nodes show, and why one does not say.
func there(ctx context.Context, n *node.Node) (out []api.Beside, silent error) {
	looks := LookTask.OnAll(ctx, n, LookRequest{})
	for _, name := range n.DataNodes() {
		a := looks[name]
		if a.Err != nil {
			silent = errors.Join(silent, fmt.Errorf("%s does not say what it shows: %w", name, a.Err))
		}
		if a.Value.Busy != "" {
			silent = errors.Join(silent, cluster.Refusal(cluster.CodeConflict, "%s is under way on %s: end it where it was asked for, or wait", a.Value.Busy, name))
		}
		if a.Value.Beside != nil {
			out = append(out, *a.Value.Beside)
		}
	}
	return out, silent
}

func planDrop(ctx context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	all, silent := there(ctx, n)
	p := api.Plan{Title: "End the past beside the living database"}
	for _, b := range all {
		p.Steps = append(p.Steps, fmt.Sprintf("The state of %s on %s ends, with its sessions, and its data is removed (%s).", b.To, b.Node, bytes(b.Size)))
	}
	if len(all) == 0 && silent != nil {
		return p, silent
	}
	return p, nil
}

func dropBeside(ctx context.Context, n *node.Node, run *ops.Run, _ node.None) ([]api.Beside, error) {
	all, silent := there(ctx, n)
	for _, b := range all {
		m, err := n.Member(b.Node)
		if err != nil {
			return nil, err
		}
		run.Leaves("%s may still have the state of %s: repeat pgha restore drop", b.Node, b.To)
		if _, err := DropTask.On(ctx, n, m, node.None{}); err != nil {
			return nil, refusalOf(b.Node, err)
		}
		run.Say("%s: the state of %s has ended, and its data is removed", b.Node, b.To)
	}
	run.Leaves("")
	if len(all) == 0 && silent == nil {
		run.Say("there is nothing beside the living database")
	}
	return all, silent
}
