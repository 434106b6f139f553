package reindex

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/collation"
)

func primaryDialer(n *node.Node, primary, database string) collation.DialFunc {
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
	o, err := observeAgreeing(ctx, n, req.Database)
	if err != nil {
		return out, err
	}
	out.Databases = []string{}
	var refused error
	for _, name := range o.databases {
		d := o.nodes[o.primary][name]
		if len(d.Mismatches) == 0 {
			continue
		}
		refreshed, remaining, err := collation.Refresh(ctx, primaryDialer(n, o.primary, name), d, false, nil)
		if err != nil {
			return out, err
		}
		if len(remaining) > 0 {
			refused = errors.Join(refused, needsReindexError(name, remaining))
		}
		if refreshed > 0 {
			out.Databases = append(out.Databases, name)
			r.Report("database %s: collation versions refreshed", name)
		}
	}
	if len(out.Databases) == 0 && refused == nil {
		r.Report("there is nothing to do")
	}
	return out, refused
}

func reindex(ctx context.Context, n *node.Node, r *ops.Run, req api.CollationRequest) (out api.CollationResult, err error) {
	o, err := observeAgreeing(ctx, n, req.Database)
	if err != nil {
		return out, err
	}
	out.Databases = []string{}
	prog := newProgress(r, o)
	var allFaults []collation.Violation
	var firstFaultyDB string
	for _, name := range o.databases {
		d := o.nodes[o.primary][name]
		if len(d.Mismatches) == 0 {
			continue
		}
		r.IfAborted("%d indexes are rebuilt; repeat the command to resume", prog.rebuilt)
		faults, err := rebuildIndexes(ctx, n, o.primary, d, prog)
		if errors.Is(err, collation.ErrBusy) {
			err = cluster.Errorf(cluster.CodeConflict, "database %s: %s: wait until that finishes, then try again", name, err)
		}
		out.Indexes = prog.rebuilt
		if err != nil {
			return out, err
		}
		for _, f := range faults {
			// In pgha psql, the query would run the owner's functions as the superuser.
			r.Report("database %s: %s. See them, logged in as the table's owner: %s", name, f.Description, f.RowsSQL)
		}
		if len(faults) > 0 && firstFaultyDB == "" {
			firstFaultyDB = name
		}
		allFaults = append(allFaults, faults...)
		refreshed, _, err := collation.Refresh(ctx, primaryDialer(n, o.primary, name), d, true, faults)
		if err != nil {
			return out, err
		}
		if refreshed > 0 && len(faults) == 0 {
			out.Databases = append(out.Databases, name)
			n.Event(api.EventConfig, "", r.Actor(), "database %s matches the hosts' collations: %d indexes were rebuilt",
				name, len(d.Indexes))
			r.Report("database %s matches the hosts' collations", name)
			deleteResumeState(ctx, n, d)
		}
	}
	if len(allFaults) > 0 {
		r.IfAborted("all other indexes are rebuilt")
		return out, cluster.Errorf(cluster.CodeConflict, "%d problems need a manual fix, the first in database %s: %s. "+
			"Delete or correct the affected rows, then repeat: %s",
			len(allFaults), firstFaultyDB, allFaults[0].Description, reindexCommand(firstFaultyDB))
	}
	if len(out.Databases) == 0 {
		r.Report("there is nothing to do")
	}
	return out, nil
}

// rebuildIndexes rebuilds a database's indexes, skipping any that an earlier run completed.
func rebuildIndexes(ctx context.Context, n *node.Node, primary string, d collation.Database, p *progress) ([]collation.Violation, error) {
	if len(d.Indexes) > 0 {
		p.steps.Report("database %s: rebuilding %d indexes", d.Name, len(d.Indexes))
	}
	state, err := loadResumeState(ctx, n, d)
	if err != nil {
		return nil, err
	}
	m := collation.Reindexer{
		Dial: primaryDialer(n, primary, d.Name),
		Skip: func(i collation.Index) bool { return state.has(i) },
		OnDone: func(i collation.Index) {
			stall.Advance(ctx)
			p.indexDone(i)
			if state.add(i) {
				state.save(ctx, n)
			}
		},
		OnProgress: func(i collation.Index, fraction float64, blockedBy string) {
			if fraction != p.fraction {
				stall.Advance(ctx)
			}
			p.update(i, fraction, blockedBy)
		},
	}
	defer func() { state.save(context.WithoutCancel(ctx), n) }()
	return m.Run(ctx, d)
}

const (
	progressInterval = 15 * time.Second
)

// progress reports rebuild progress and estimates the remaining time.
type progress struct {
	steps             ops.Steps
	start, lastReport time.Time
	rebuilt, count    int
	done, total       int64   // bytes
	fraction          float64 // of the current index
	blockedBy         string
}

func newProgress(steps ops.Steps, o observation) *progress {
	p := &progress{steps: steps, start: time.Now(), lastReport: time.Now()}
	for _, name := range o.databases {
		for _, i := range o.nodes[o.primary][name].Indexes {
			p.count++
			p.total += i.Bytes
		}
	}
	return p
}

func (p *progress) indexDone(i collation.Index) {
	p.rebuilt++
	p.done += i.Bytes
	p.steps.IfAborted("%d of %d indexes are rebuilt; repeat the command to resume", p.rebuilt, p.count)
}

func (p *progress) update(i collation.Index, fraction float64, blockedBy string) {
	if blockedBy != "" && blockedBy != p.blockedBy {
		p.steps.Report("%s waits for the end of a transaction: %s", i.Name, blockedBy)
	}
	p.fraction, p.blockedBy = fraction, blockedBy
	if now := time.Now(); now.Sub(p.lastReport) >= progressInterval {
		p.lastReport = now
		p.steps.Report("%s", p.format(i, fraction, now.Sub(p.start)))
	}
}

// format describes the overall progress, given the completed fraction of the current index.
func (p *progress) format(i collation.Index, fraction float64, elapsed time.Duration) string {
	done := float64(p.done) + fraction*float64(i.Bytes)
	out := fmt.Sprintf("%d of %d indexes, %d %% of %s: now %s",
		p.rebuilt, p.count, int(100*done/float64(max(p.total, 1))), config.FormatBytes(uint64(p.total)), i.Name)
	if done > 0 {
		remaining := time.Duration(float64(elapsed) * (float64(p.total) - done) / done)
		out += fmt.Sprintf("; about %s more", remaining.Round(max(time.Second, remaining.Round(time.Minute)/10)))
	}
	return out
}
