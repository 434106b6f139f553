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

// A site move makes this node the primary, and its site the active one. The move is planned if the old primary takes part, and
// otherwise forced, which may lose commits.

// moveObservation holds the facts on which decideMove allows or refuses a site move.
type moveObservation struct {
	// The operator's request.
	allowLoss bool
	choice    api.RepositoryChoice

	// This node.
	self            cluster.Member
	outOfService    string // why it is out of service, or ""
	databaseProblem string // why its PostgreSQL cannot start, or ""
	missingWAL      uint64 // the bytes of WAL that it is known to lack
	hasNewestData   bool   // the cluster has a quorum but no primary, and this node is the best one to promote

	// The cluster.
	world   node.World
	reports map[string]api.Report // of the members that answer, including this node
	quorum  bool                  // this node has just read etcd with a quorum
	primary string                // the node that serves writes according to that read, or ""
	commits gate.Commits          // which nodes had the acknowledged commits when this node last had a quorum

	// from is the old site, which gives up the primary: the active site, or the target of an unfinished move.
	from string
	// signsOfLife has a phrase for each data node of the old site that accepts connections: "n2 answers on ADDRESS (etcd)".
	signsOfLife []string

	// These are read only for a forced move.
	repository repositoryView
	coverage   node.CommitCoverage // whether this node has all commits, by its own records
}

// oldSiteAnswers reports whether a data node of the old site accepts connections, so that the site is not lost.
func (o moveObservation) oldSiteAnswers() bool { return len(o.signsOfLife) > 0 }

// localPostgres returns this node's report on its PostgreSQL. Its Role is "" unless PostgreSQL answers.
func (o moveObservation) localPostgres() api.PostgresReport { return o.reports[o.self.Name].Postgres }

// wasLastPrimary reports whether this node was the primary when it lost the other site, as after an interrupted planned move.
func (o moveObservation) wasLastPrimary() bool { return o.commits.Last == o.self.Name }

// isLossless reports whether a forced move loses nothing: no node of another site can have taken over from this one, and neither
// its WAL nor the backup repository shows that it lacks any.
func (o moveObservation) isLossless() bool {
	return o.hadNoSuccessor() && o.repository.correct(o.coverage).Complete
}

// hadNoSuccessor reports whether this node was the last primary, and no node of another site could take over from it.
func (o moveObservation) hadNoSuccessor() bool {
	inOtherSite := func(name string) bool { return o.world.SiteOf(name) != o.self.SiteName() }
	candidates := slices.Concat(o.commits.Standbys, o.commits.AnyOf) // with synchronous replication, only these can take over
	return o.wasLastPrimary() && !o.commits.Async && !slices.ContainsFunc(candidates, inOtherSite)
}

// isPlanned reports whether the primary can take part in the move.
func (o moveObservation) isPlanned() bool {
	_, answers := o.reports[o.primary]
	return answers
}

// mayBeBusy reports whether the old site is up, but an answer is missing that a second look may get.
func (o moveObservation) mayBeBusy() bool {
	allMembersAnswer := len(o.reports) >= len(o.world.Members)
	isComplete := o.isPlanned() && allMembersAnswer && o.localPostgres().Role != ""
	return o.oldSiteAnswers() && !isComplete
}

// observeMove gathers the facts for a move to this node. It changes nothing.
func (r *Recovery) observeMove(ctx context.Context, req api.SiteMoveRequest) (o moveObservation, err error) {
	o = moveObservation{world: r.n.World(), allowLoss: req.AllowDataLoss, choice: req.Repository}
	o.self, err = r.n.Member(r.n.Config.Name)
	if err != nil {
		return o, err
	}
	o.from = r.oldSite(o.world, o.self)
	if s := r.deps.SelfFence.OutOfService(); s != nil {
		o.outOfService = s.Verdict
	}
	if o.from != o.self.SiteName() { // otherwise decideMove refuses without further facts
		r.observeMembersAndCommits(ctx, &o)
	}
	return o, context.Cause(ctx) // after an interruption all probes have failed, and the old site would seem lost
}

// oldSite returns the site from which the primary would move to self.
func (r *Recovery) oldSite(w node.World, self cluster.Member) string {
	// This node is about to follow another site, which has started a new generation.
	if g := r.deps.SelfFence.Following(); g != nil {
		return cluster.Member{Site: g.Site}.SiteName()
	}
	// An unfinished move away from this site has already taken the primary elsewhere.
	if site := w.SiteOf(r.n.GateStatus().Owner); site != "" && !w.Settings.IsRemote(self) {
		return site
	}
	return w.Settings.ActiveSite()
}

// observeMembersAndCommits adds to o which members answer, and which commits this node has.
func (r *Recovery) observeMembersAndCommits(ctx context.Context, o *moveObservation) {
	var wg sync.WaitGroup // each of the three calls waits for a timeout if the old site is down
	wg.Go(func() { o.reports = r.n.Peers.FetchReports(ctx, o.world.Members) })
	wg.Go(func() { o.signsOfLife, _ = probeMembers(ctx, o.world.DataNodesIn(o.from)) })
	leadership, err := r.n.StableLeadership(ctx)
	wg.Wait()
	o.quorum, o.primary = err == nil, leadership.Serving()
	o.reports[o.self.Name] = r.n.Report(ctx)
	o.databaseProblem = r.databaseProblem()

	state, _ := r.readLocalState(ctx) // if etcd cannot be read, state has what this node saved last
	if !o.isPlanned() && !o.oldSiteAnswers() {
		o.repository, o.coverage = r.readRepository(ctx), r.coverage(state)
	}
	known := state.lastKnown
	known.Position = max(known.Position, r.deps.WALPosition())
	o.missingWAL, o.commits = node.EvaluateCoverage(o.self.Name, known).Lacks, known.Commits()
	if o.quorum && o.primary == "" {
		members := health.Evaluate(ctx, r.n, o.world, o.reports).Members
		best, _ := node.AnalyzeLoss(leadership.Commits(), members).Best()
		o.hasNewestData = best.Name == o.self.Name
	}
}
