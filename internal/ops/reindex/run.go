package reindex

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/collation"
	"pgha/internal/pg/sqladmin"
)

// Operations are all that can be asked for. None has the cluster's lock: indexes may take
// hours, in which a primary can be handed over. That ends the work, which can be repeated.
var Operations = []ops.Spec{
	ops.Implement(api.OpCollationRefresh, ops.DataNode, planRefresh, refresh),
	ops.Implement(api.OpCollationReindex, ops.DataNode, planReindex, reindex),
}

// session connects to a database of the primary.
func session(n *node.Node, primary, database string) collation.Session {
	return func(ctx context.Context) (*pgx.Conn, error) {
		m, err := n.Member(primary)
		if err != nil {
			return nil, err
		}
		conn, err := n.ConnectPostgres(ctx, m, database)
		if err != nil {
			return nil, fmt.Errorf("connect to database %s on %s: %w", database, primary, err)
		}
		return conn, nil
	}
}

func refresh(ctx context.Context, n *node.Node, r *ops.Run, req api.CollationRequest) (out api.CollationResult, err error) {
	o, err := observe(ctx, n, req.Database)
	if err == nil {
		err = o.unlike()
	}
	if err != nil {
		return out, err
	}
	out.Databases = []string{}
	var refused error
	for _, name := range o.databases {
		d := o.nodes[o.primary][name]
		if len(d.Orders) == 0 {
			continue
		}
		refreshed, left, err := collation.Refresh(ctx, session(n, o.primary, name), d, false, nil)
		if err != nil {
			return out, err
		}
		if len(left) > 0 {
			refused = errors.Join(refused, stays(name, left))
		}
		if refreshed > 0 {
			out.Databases = append(out.Databases, name)
			r.Report("database %s: the hosts' versions are on record", name)
		}
	}
	if len(out.Databases) == 0 && refused == nil {
		r.Report("there is nothing to do")
	}
	return out, refused
}

func reindex(ctx context.Context, n *node.Node, r *ops.Run, req api.CollationRequest) (out api.CollationResult, err error) {
	o, err := observe(ctx, n, req.Database)
	if err == nil {
		err = o.unlike()
	}
	if err != nil {
		return out, err
	}
	out.Databases = []string{}
	pace := newPace(r, o)
	var wrong []collation.Fault
	var first string // database with something wrong
	for _, name := range o.databases {
		d := o.nodes[o.primary][name]
		if len(d.Orders) == 0 {
			continue
		}
		r.IfAborted("%d indexes are made again; repeat the command, and it goes on from there", pace.made)
		faults, err := remake(ctx, n, o.primary, d, pace)
		if errors.Is(err, collation.ErrBusy) {
			err = cluster.Errorf(cluster.CodeConflict, "database %s: %s: wait until that has ended, and repeat", name, err)
		}
		out.Indexes = pace.made
		if err != nil {
			return out, err
		}
		for _, f := range faults {
			r.Report("database %s: %s. See them: pgha psql -d %s -c %s", name, f.What, sqladmin.QuoteShell(name), sqladmin.QuoteShell(f.Mend))
		}
		if len(faults) > 0 && first == "" {
			first = name
		}
		wrong = append(wrong, faults...)
		refreshed, _, err := collation.Refresh(ctx, session(n, o.primary, name), d, true, faults)
		if err != nil {
			return out, err
		}
		if refreshed > 0 && len(faults) == 0 {
			out.Databases = append(out.Databases, name)
			n.Event(api.EventConfig, "", r.Actor(), "database %s is sorted as the hosts do it: %d indexes were made again", name, len(d.Indexes))
			r.Report("database %s is sorted as the hosts do it", name)
			forget(ctx, n, d)
		}
	}
	if len(wrong) > 0 {
		r.IfAborted("all other indexes are made again")
		return out, cluster.Errorf(cluster.CodeConflict, "%d things have to be fixed by hand, the first in database %s: %s. Delete or change the rows that are wrong, then repeat: %s",
			len(wrong), first, wrong[0].What, remedy(first))
	}
	if len(out.Databases) == 0 {
		r.Report("there is nothing to do")
	}
	return out, nil
}

// remake makes the indexes of a database anew, but for those that an earlier run has made.
func remake(ctx context.Context, n *node.Node, primary string, d collation.Database, p *pace) ([]collation.Fault, error) {
	if len(d.Indexes) > 0 {
		p.steps.Report("database %s: making %d indexes again", d.Name, len(d.Indexes))
	}
	kept, err := recall(ctx, n, d)
	if err != nil {
		return nil, err
	}
	m := collation.Remaking{
		Dial: session(n, primary, d.Name),
		Skip: func(i collation.Index) bool { return kept.has(i) },
		Made: func(i collation.Index) {
			p.finished(i)
			if kept.add(i) {
				kept.save(ctx, n)
			}
		},
		Doing: p.doing,
	}
	defer func() { kept.save(context.WithoutCancel(ctx), n) }()
	return m.Run(ctx, d)
}

const (
	// paceEvery is the least time between two words about indexes that are made.
	paceEvery = 15 * time.Second
)

// pace tells how far the indexes are, and how long the rest will take.
type pace struct {
	steps       ops.Steps
	start, told time.Time
	made, count int
	done, total int64 // bytes
	waits       string
}

func newPace(steps ops.Steps, o observation) *pace {
	p := &pace{steps: steps, start: time.Now(), told: time.Now()}
	for _, name := range o.databases {
		for _, i := range o.nodes[o.primary][name].Indexes {
			p.count++
			p.total += i.Bytes
		}
	}
	return p
}

func (p *pace) finished(i collation.Index) {
	p.made++
	p.done += i.Bytes
	p.steps.IfAborted("%d of %d indexes are made again; repeat the command, and it goes on from there", p.made, p.count)
}

func (p *pace) doing(i collation.Index, share float64, waits string) {
	if waits != "" && waits != p.waits {
		p.steps.Report("%s waits for the end of a transaction: %s", i.Name, waits)
	}
	p.waits = waits
	if now := time.Now(); now.Sub(p.told) >= paceEvery {
		p.told = now
		p.steps.Report("%s", p.text(i, share, now.Sub(p.start)))
	}
}

// text says how far all of it is, with share of an index done, after some time.
func (p *pace) text(i collation.Index, share float64, took time.Duration) string {
	done := float64(p.done) + share*float64(i.Bytes)
	out := fmt.Sprintf("%d of %d indexes, %d %% of %s: now %s", p.made, p.count, int(100*done/float64(max(p.total, 1))), config.FormatBytes(uint64(p.total)), i.Name)
	if done > 0 {
		left := time.Duration(float64(took) * (float64(p.total) - done) / done)
		out += fmt.Sprintf("; about %s more", left.Round(max(time.Second, left.Round(time.Minute)/10)))
	}
	return out
}
