package recovery

import (
	"context"
	"slices"
	"sync"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/health"
)

// moveObservation is the input of decideMove.
type moveObservation struct {
	self cluster.Member
	// from is the site that gives up the primary: the active site, or the target of an unfinished move.
	from            string
	world           node.World
	reports         map[string]api.Report // of the members that answer, including this node
	outOfService    string                // the reason, or ""
	databaseProblem string                // why the local PostgreSQL cannot start, or ""
	quorum          bool
	primary         string   // serves writes according to a quorum read, or ""
	alive           []string // the data nodes of from whose ports answer, with the port
	lacks           uint64   // the amount of WAL that this node is known to lack
	allowLoss       bool
	commits         gate.Commits        // when this node last had a quorum
	hasNewestData   bool                // the nodes of from answer, but lack commits that this node has
	repository      repositoryView      // read only for a forced move
	coverage        node.CommitCoverage // by this node's own records; read only for a forced move
	choice          api.RepositoryChoice
}

// wasLastPrimary reports whether this node served when it lost the other site, as after an interrupted planned move.
func (o moveObservation) wasLastPrimary() bool { return o.commits.Last == o.self.Name }

// isLossless reports whether this node served last, and neither its WAL nor its repository casts doubt on its commits.
func (o moveObservation) isLossless() bool {
	return o.hadNoSuccessor() && o.repository.correct(o.coverage).Complete
}

// hadNoSuccessor reports whether this node served last, and no node of another site could take over from it.
func (o moveObservation) hadNoSuccessor() bool {
	inOtherSite := func(name string) bool { return o.world.SiteOf(name) != o.self.SiteName() }
	return o.wasLastPrimary() && !o.commits.Async && !slices.ContainsFunc(slices.Concat(o.commits.Standbys, o.commits.AnyOf), inOtherSite)
}

// isPlanned reports whether the primary can take part in the move.
func (o moveObservation) isPlanned() bool {
	_, answers := o.reports[o.primary]
	return answers
}

// mayBeBusy reports whether the other site is up, but the observation is incomplete.
func (o moveObservation) mayBeBusy() bool {
	return len(o.alive) > 0 && (!o.isPlanned() || len(o.reports) < len(o.world.Members) || o.reports[o.self.Name].Postgres.Role == "")
}

func (r *Recovery) observeMove(ctx context.Context, req api.SiteMoveRequest) (o moveObservation, err error) {
	w := r.n.World()
	o = moveObservation{world: w, from: w.Settings.ActiveSite(), allowLoss: req.AllowDataLoss, choice: req.Repository}
	o.self, err = r.n.Member(r.n.Config.Name)
	if err != nil {
		return o, err
	}
	if site := w.SiteOf(r.n.GateStatus().Owner); !w.Settings.IsRemote(o.self) && site != "" {
		o.from = site
	}
	if g := r.deps.SelfFence.Following(); g != nil {
		o.from = cluster.Member{Site: g.Site}.SiteName()
	}
	if s := r.deps.SelfFence.OutOfService(); s != nil {
		o.outOfService = s.Verdict
	}
	if o.from != o.self.SiteName() {
		var wg sync.WaitGroup // each waits for a timeout if the other site is down
		wg.Go(func() { o.reports = r.n.Peers.FetchReports(ctx, w.Members) })
		wg.Go(func() { o.alive, _ = probeMembers(ctx, w.DataNodesIn(o.from)) })
		l, err := r.n.StableLeadership(ctx)
		wg.Wait()
		o.quorum, o.primary, o.reports[o.self.Name] = err == nil, l.Serving(), r.n.Report(ctx)
		o.databaseProblem = r.databaseProblem()
		state, _ := r.readLocalState(ctx) // without etcd's keys, the saved state is the last known
		if !o.isPlanned() && len(o.alive) == 0 {
			o.repository, o.coverage = r.readRepository(ctx), r.coverage(state)
		}
		known := state.lastKnown
		known.Position = max(known.Position, r.deps.WALPosition())
		o.lacks, o.commits = node.EvaluateCoverage(o.self.Name, known).Lacks, known.Commits()
		if o.quorum && o.primary == "" {
			best, _ := node.AnalyzeLoss(l.Commits(), health.Evaluate(ctx, r.n, w, o.reports).Members).Best()
			o.hasNewestData = best.Name == o.self.Name
		}
	}
	return o, context.Cause(ctx) // to an interrupted check, the other site seems lost
}
