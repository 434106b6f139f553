package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// decideMove returns the reason to refuse a site move to this node, or "". A move is planned if the primary answers, and else forced.
//
// A planned move can wait until a restore or a major upgrade has finished. A forced move cannot, so it is refused only during the
// phases in which they keep the database from serving clients.
func decideMove(o moveObservation) string {
	w, local := o.world, o.localPostgres()
	postgresAnswers := local.Role != ""
	restoreForbidsMove := w.RestoreHoldsClients() || (o.isPlanned() && w.RestoreUnfinished())
	upgradeForbidsMove := w.MajorUpgradeHoldsClients() || (o.isPlanned() && w.MajorUpgradeUnfinished())
	switch {
	case o.outOfService != "":
		return o.outOfService
	case !cluster.HasSites(w.Members):
		return "the cluster has only one site: add a node in another with pgha token create --site NAME"
	case o.from == o.self.SiteName():
		return fmt.Sprintf("site %s is active already (pgha status): to move to another site, run the command on a data node there", o.from)
	case restoreForbidsMove:
		return w.Restoring.What + " has not finished: finish it first (pgha status)"
	case upgradeForbidsMove:
		return "a major upgrade is in progress, or can still be rolled back: finish it first (pgha status)"
	case !postgresAnswers && o.isPlanned():
		// A forced move is not refused for this: after a boot, PostgreSQL waits for an etcd quorum, which only the move restores.
		return "PostgreSQL on this node is not a running replica" + api.Paren(cmp.Or(local.Failure, local.State)) +
			": a rewind or a rebuild ends without help; repeat when pgha status shows this node as a replica"
	case !postgresAnswers && o.databaseProblem != "":
		return o.databaseProblem
	case o.isPlanned():
		return decidePlannedMove(o)
	}
	return decideForcedMove(o)
}

// decidePlannedMove returns the reason to refuse a move in which the primary takes part, or "".
func decidePlannedMove(o moveObservation) string {
	w, local := o.world, o.reports[o.self.Name]
	for _, m := range w.Members {
		if _, answers := o.reports[m.Name]; !answers {
			return fmt.Sprintf("%s does not answer, and a planned move needs all members: start it, or run pgha member remove %s", m.Name, m.Name)
		}
	}
	if err := node.RequireOneVersion(w.Members); err != nil {
		return err.Error()
	}
	for _, missingSoftware := range local.Lacks {
		if missingSoftware.Fails != "" {
			return o.self.Name + " " + missingSoftware.Fails + ": pgha doctor names the package to install"
		}
	}
	switch {
	case local.Postgres.Astray != "":
		return "this node cannot follow the primary" + api.Paren(local.Postgres.Astray) + ": pgha reinit " + o.self.Name
	case w.Data[o.self.Name].IsDamaged():
		return "the data on this node is damaged: " + api.RepairCommand
	case o.self.Maintenance != nil:
		return "this node is in maintenance: pgha maintenance leave " + o.self.Name
	case w.View.Paused:
		return "automatic failover is paused, so no replica can be promoted: pgha resume"
	case w.Settings.Strict && len(w.DataNodesIn(o.self.SiteName())) < 2:
		return fmt.Sprintf("in strict mode all writes would wait, because site %s has only one data node: add another, or %s",
			o.self.SiteName(), node.DisableStrictHint)
	}
	return ""
}

// decideForcedMove returns the reason to refuse a move without the primary, or "". Silence does not prove that the old site is lost,
// so the operator must declare that with --allow-data-loss, unless nothing can be lost.
func decideForcedMove(o moveObservation) string {
	if o.oldSiteAnswers() {
		signs := strings.Join(o.signsOfLife, "; ")
		if o.hasNewestData {
			return fmt.Sprintf("site %s has no primary and lacks commits that this node has, but %s: "+
				"run systemctl stop pgha on its data nodes, then repeat", o.from, signs)
		}
		return fmt.Sprintf("site %s has no usable primary, but %s: wait if a promotion is in progress (pgha status there); "+
			"otherwise repair that site, or stop its data nodes. Then repeat", o.from, signs)
	}
	if refusal := decideBetterNodeInSite(o); refusal != "" {
		return refusal
	}
	oldMember := findMemberWithoutGenerationRule(o.world.Members)
	// etcd's voters are in the active site. If an unfinished move has taken the primary to another site but left the voters behind,
	// a quorum does not show that the primary's site is running.
	oldSiteHasQuorum := anyMemberHasQuorum(o) && o.from == o.world.Settings.ActiveSite()
	switch {
	case oldSiteHasQuorum:
		return fmt.Sprintf("site %s still has an etcd quorum, so its primary may be running: repair the link to it, "+
			"or stop its nodes and repeat", o.from)
	case oldMember != nil:
		return fmt.Sprintf("%s runs pgha %s, which may not give way to a forced move. If site %s is lost for good, power off "+
			"all other members and run here: pgha recover quorum --allow-data-loss", oldMember.Name, oldMember.Version, o.from)
	case !o.allowLoss && !o.isLossless():
		return fmt.Sprintf("site %s does not answer. %s %s To continue and accept the loss: --allow-data-loss",
			o.from, o.lossText(time.Now()), o.twoWritersText())
	}
	return decideRepository(o.repository, o.choice)
}

// decideBetterNodeInSite returns a refusal if another node of this node's site would be the better primary, or "".
func decideBetterNodeInSite(o moveObservation) string {
	local := o.localPostgres()
	for _, m := range o.world.Members {
		theirs := o.reports[m.Name].Postgres
		isUsable := theirs.Role != "" && theirs.Astray == "" // it answers, and could follow the old primary
		if m.Site != o.self.Site || !isUsable {
			continue
		}
		if local.Role == "" {
			return "PostgreSQL is running on " + m.Name + ", but not on this node: run the command there"
		}
		if theirs.SystemID == local.SystemID && theirs.LSN > local.LSN {
			return fmt.Sprintf("%s has %s more WAL than this node: run the command there", m.Name, config.FormatBytes(theirs.LSN-local.LSN))
		}
	}
	return ""
}

// anyMemberHasQuorum reports whether this node or a member that answers sees an etcd quorum.
func anyMemberHasQuorum(o moveObservation) bool {
	return o.quorum || slices.ContainsFunc(o.world.Members, func(m cluster.Member) bool {
		etcd := o.reports[m.Name].Etcd
		return etcd.HasLeader && !etcd.Learner // a learner still reports a leader that it has lost
	})
}

// findMemberWithoutGenerationRule returns a member that runs a pgha before 0.4.0, or nil. Such a member may not stop serving when it
// meets the new generation that a forced move starts, because it lacks [cluster.DecideStanding]. It ignores a node that is not in its
// own member list. And if a node of a replaced generation says that a member was removed, it acts on that outdated statement.
func findMemberWithoutGenerationRule(members []cluster.Member) *cluster.Member {
	for _, m := range members {
		order, isComparable := node.CompareVersions(m.Version, "v0.4.0")
		isThisBuild := m.Version == api.Version // it has the rule, whatever its version is called
		if isComparable && order < 0 && !isThisBuild {
			return &m
		}
	}
	return nil
}

// lossText states which commits a forced move may lose.
func (o moveObservation) lossText(now time.Time) string {
	commits := o.repository.correct(o.coverage) // this node's records, corrected by what the backup repository shows
	switch {
	case o.isLossless():
		return fmt.Sprintf("%s was the last primary and has every acknowledged commit. No node of site %s could take over.", o.self.Name, o.from)
	case o.wasLastPrimary() && !commits.Complete:
		return fmt.Sprintf("%s was the last primary, but commits may be lost: %s.", o.self.Name, commits.Text)
	case o.wasLastPrimary(): // it lacks none of its own commits, but a node of another site was allowed to take over from it
		return fmt.Sprintf("%s was the primary and has every commit until it lost its quorum. If a node of site %s has taken over since, "+
			"the commits of that node are lost.", o.self.Name, o.from)
	}
	text := fmt.Sprintf("The recovery point of %s is unknown, so commits of any age may be lost", o.self.Name)
	if at := o.reports[o.self.Name].RecoveryPoint; !at.IsZero() {
		text = fmt.Sprintf("%s has every commit acknowledged before %s (%s ago). Commits from then until site %s stopped may be lost",
			o.self.Name, at.Local().Format("2006-01-02 15:04:05 MST"), api.Age(now.Sub(at)), o.from)
	}
	if o.missingWAL > 0 {
		text += ", at least " + config.FormatBytes(o.missingWAL) + " of WAL"
	}
	return text + "."
}

// twoWritersText warns that a forced move leaves two primaries if the old site is still running.
func (o moveObservation) twoWritersText() string {
	if o.isLossless() {
		return fmt.Sprintf("Do not continue if an operator has promoted a node in site %s since.", o.from)
	}
	return fmt.Sprintf("If only the link has failed, site %s keeps accepting writes until it learns of the move: stop its applications first.",
		o.from)
}
