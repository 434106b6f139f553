// Package backup decides about backups of the database: when one is due, which node makes
// it, whether there is room, and what a successor has to archive for a primary that is lost.
//
// Invariants:
//
//   - A backup holds no lock of the cluster: a failover or a switchover never waits for one.
//   - There is always a full backup. None is removed before there is another.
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
	"pgha/internal/ops/switchover"
)

// Backups are those of a cluster, as one of its nodes sees them.
type Backups struct {
	n      *node.Node
	host   Host
	made   making
	stored memory

	tablespaces tablespaceLog

	began      time.Time // of this daemon
	ready      readiness
	preparing  sync.Mutex // held while a repository is made on a node's disk
	proving    sync.Mutex // held while a repository is tested
	installing atomic.Bool
	held       atomic.Int64 // until when nothing is archived, as PostgreSQL stops; see LetStop
}

// New knows the backups that this node and others make. By itself it does nothing.
func New(n *node.Node, host Host) *Backups {
	b := &Backups{n: n, host: host, began: time.Now()}
	if host.Settings == nil {
		b.host.Settings = func() Settings { s, _, _ := b.Settings(); return s }
	}
	if host.Engine == nil {
		b.host.Engine, b.host.Free = b.engine, b.free
	}
	return b
}

// Operations are all that can be asked for.
func (b *Backups) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Implement(api.OpBackupNow, ops.DataNode, b.planNow, b.now),
		ops.Implement(api.OpBackupOn, ops.DataNode, b.planOn, b.on),
		ops.Implement(api.OpBackupOff, ops.DataNode, b.planOff, b.off),
	}
}

// observe looks at everything that a backup depends on.
func (b *Backups) observe(ctx context.Context, n *node.Node) (observation, error) {
	h, _, err := switchover.Observe(ctx, n)
	o := observation{Observation: h, nodes: map[string]State{}}
	if err != nil {
		return o, err
	}
	o.restoring = n.World().Restoring
	for name, a := range StateTask.OnAll(ctx, n, node.None{}) {
		if a.Err == nil {
			o.nodes[name] = a.Value
		}
	}
	return o, nil
}

// choose decides who makes the backup, and of which kind: the first is always a full one.
func (b *Backups) choose(ctx context.Context, n *node.Node, req api.BackupRequest) (name string, o observation, kind kind, err error) {
	if o, err = b.observe(ctx, n); err != nil {
		return "", o, none, err
	}
	if name, err = decideNode(o, b.host.Settings().From); err != nil {
		return "", o, none, err
	}
	s := o.nodes[name]
	switch {
	case s.Problem != "":
		return "", o, none, cluster.Refusal(cluster.CodeConflict, "%s cannot make a backup: %s", name, s.Problem)
	case req.Full || len(s.Backups) == 0:
		return name, o, full, nil
	}
	return name, o, incremental, nil
}

func (b *Backups) planNow(ctx context.Context, n *node.Node, req api.BackupRequest) (api.Plan, error) {
	if v, _ := b.stored.get(); v.On && v.onDisks() {
		return api.Plan{Title: "Make a backup on the disks of " + strings.Join(v.holders(), " and "), Steps: []string{"Each copies its own database."}}, nil
	}
	name, o, kind, err := b.choose(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	return words(name, o, kind), nil
}

// words tells what a backup does.
func words(name string, o observation, kind kind) api.Plan {
	p := api.Plan{Title: fmt.Sprintf("Make a backup on %s", name)}
	if kind == full {
		p.Steps = []string{fmt.Sprintf("It copies the whole database: %s.", config.FormatBytes(uint64(o.nodes[name].Size)))}
	} else {
		p.Steps = []string{"It copies what has changed since the last one."}
	}
	if name == o.Leader {
		p.Steps = append(p.Steps, fmt.Sprintf("%s is the primary, and reads its files in the background.", name))
	}
	return p
}

// now makes a backup on the node that is best for it.
func (b *Backups) now(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
	if v, _ := b.stored.get(); v.On && v.onDisks() {
		return b.nowOnDisks(ctx, n, r, v, req)
	}
	return b.nowInStore(ctx, n, r, req)
}

func (b *Backups) nowInStore(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
	name, _, kind, err := b.choose(ctx, n, req)
	if err != nil {
		return api.BackupResult{}, err
	}
	m, err := n.Member(name)
	if err != nil {
		return api.BackupResult{}, err
	}
	return makeOn(ctx, n, r, m, kind)
}

// makeOn has a node make a backup, and tells how far it is.
func makeOn(ctx context.Context, n *node.Node, r *ops.Run, m cluster.Member, kind kind) (out api.BackupResult, err error) {
	name := m.Name
	r.Say("%s: making the backup (%s)", name, kind)
	r.Leaves("the backup on %s is not whole; those before it are as they were, and the next one goes on from its large files", name)
	began := time.Now()
	made, err := ops.WithProgress(r, name, func() (float64, string) {
		p, _ := ProgressTask.On(ctx, n, m, node.None{}) // MakeTask reports a node that fails
		return p.Done, ""
	}, func() (api.Backup, error) { return MakeTask.On(ctx, n, m, MakeRequest{Full: kind == full}) })
	var refusal *cluster.Error
	if errors.As(err, &refusal) && refusal.Code == cluster.CodeConflict {
		r.Leaves("") // nothing was begun
	}
	if err != nil {
		return out, err
	}
	size, took := config.FormatBytes(uint64(made.Stored)), time.Since(began).Round(time.Second)
	if made.Damaged {
		r.Say("%s: WARNING: %s (%s in %s)", name, made.DamageText(), size, took)
	} else {
		r.Say("%s: the backup %s is whole: %s in %s", name, made.Label, size, took)
	}
	n.Event(api.EventOperation, name, r.Actor(), "the backup %s was made (%s)", made.Label, kind)
	return api.BackupResult{Node: name, Backup: made}, nil
}

// InStore lists the backups of the store, which is the same for all nodes.
func (b *Backups) InStore(ctx context.Context) ([]api.Backup, error) {
	engine, repo := b.host.Engine()
	if engine == nil {
		return nil, cluster.Refusal(cluster.CodeConflict, "backups are off: pgha backup on")
	}
	out := []api.Backup{}
	if v, _ := b.stored.get(); v.On && v.onDisks() {
		info, err := engine.Info(ctx)
		for _, made := range info.Backups {
			b := shown(made)
			b.Node = v.Disks[made.Repo-1]
			out = append(out, b)
		}
		return out, refused(err)
	}
	info, err := read(ctx, engine, repo)
	if err != nil {
		return nil, refused(err)
	}
	for _, made := range info.Backups {
		out = append(out, shown(made))
	}
	return out, nil
}

// List lists the backups that there are, by the node that answers: where each has a
// repository on its own disk, each has others.
func (b *Backups) List(ctx context.Context, n *node.Node) (map[string][]api.Backup, error) {
	out := map[string][]api.Backup{}
	var failed error
	for name, a := range StateTask.OnAll(ctx, n, node.None{}) {
		switch {
		case a.Err != nil:
			failed = fmt.Errorf("ask %s for its backups: %w", name, a.Err)
		case a.Value.Problem != "":
			failed = cluster.Refusal(cluster.CodeUnavailable, "%s cannot list backups: %s", name, a.Value.Problem)
		case a.Value.On:
			out[name] = a.Value.Backups
		}
	}
	if len(out) > 0 {
		return out, nil // one that is away does not hide the others' backups
	}
	return out, failed
}
