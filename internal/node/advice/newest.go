package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/node"
)

// continueWithNewest returns the way to a primary with the newest data within reach, for the case that all of rescues are impossible.
func continueWithNewest(f Facts, rescues api.NextSteps) api.NextSteps {
	for _, m := range f.Members {
		if unknown := describeUnknown(f, m); unknown != "" {
			return awaitReport(f, m, unknown)
		}
	}
	var lost []string
	for _, step := range rescues {
		lost = append(lost, step.Node)
	}
	holder, hasHolder := newestData(f)
	archive, hasArchive := newestRepository(f)
	steps := reachRepository(f)
	switch {
	case hasHolder && (!hasArchive || !hasMore(archive, holder)):
		newer := DescribeNewerCopies(f.Members, holder.Name, newestCopy(holder))
		return append(steps, promote(f, holder).naming(newer).giveUp(lost))
	case hasArchive:
		newer := DescribeNewerCopies(f.Members, archive.Name, archive.Repository.Reach())
		return append(steps, restore(f, archive, newer != "").naming(newer).giveUp(lost))
	case !slices.ContainsFunc(f.Members, func(m api.MemberStatus) bool { return isDataNode(m) && m.Reachable }):
		steps = append(steps, rebuild(f).giveUp(lost))
	}
	return append(steps, api.NextStep{Action: api.StepProvideData, IfLost: lost, Text: describeLastResort(f)})
}

// describeLastResort says where to look for data if no node has a database or a backup.
func describeLastResort(f Facts) string {
	keepers := names(f.membersWhere(func(m api.MemberStatus) bool { return m.DataDir.Kept != "" }))
	if len(keepers) > 0 {
		return "pgha knows only the older data that is kept on " + api.AndList(keepers) + ": pgha help put-kept-data-back"
	}
	return "pgha knows no other copy of the data; if you have a disk, a VM backup or a repository: pgha help disaster-recovery"
}

// describeUnknown names a fact that a data node which answers has yet to report, or returns "".
func describeUnknown(f Facts, m api.MemberStatus) string {
	mayStart := m.Postgres == "" && !m.DataDir.IsAbsent() && !failsToStart(m)
	needsRecovery := f.Quorum == QuorumLost && !m.Remote || m.OutOfService != ""
	switch {
	case !isDataNode(m), !m.Reachable:
	case mayStart && m.DataDir.State == "":
		return m.Name + " has not said whether it has data"
	case mayStart && f.Quorum == QuorumPresent && isInService(m):
		return m.DescribeStopped() + ", and may still start"
	case m.DataDir.State == "": // version 0.5.0 reports no more
	case m.Repository.State == "":
		return m.Name + " has not said whether it has backups"
	case needsRecovery && m.Recovery.Text == "":
		return m.Name + " is reading its WAL"
	}
	return ""
}

// walEnd returns the end of the node's WAL, which is zero if unknown.
func walEnd(m api.MemberStatus) gate.Position {
	if m.Recovery.LSN != 0 || m.Postgres == "" {
		return gate.Position{Timeline: m.Recovery.Timeline, LSN: m.Recovery.LSN}
	}
	return gate.Position{Timeline: m.Timeline, LSN: m.LSN}
}

// newestData returns the node whose database has the most commits. A node's belief that it has them all counts less than its WAL,
// because the others may have gone on without it.
func newestData(f Facts) (api.MemberStatus, bool) {
	best, _ := node.AnalyzeLoss(f.Commits, f.Members).Best()
	holders := f.membersWhere(func(m api.MemberStatus) bool {
		if f.Quorum == QuorumPresent && isInService(m) && best.Name != "" {
			return m.Name == best.Name
		}
		return hasData(m) && !m.Remote
	})
	if len(holders) == 0 {
		return api.MemberStatus{}, false
	}
	return slices.MaxFunc(holders, func(a, b api.MemberStatus) int {
		byWAL := 0
		if walEnd(a).LSN != 0 && walEnd(b).LSN != 0 {
			byWAL = api.ComparePositions(walEnd(a), walEnd(b))
		}
		return cmp.Or(byWAL, node.CompareBools(a.OutOfService != api.CodeDiskRolledBack, b.OutOfService != api.CodeDiskRolledBack),
			node.CompareBools(!a.Data.IsDamaged(), !b.Data.IsDamaged()),
			node.CompareBools(a.Recovery.Complete, b.Recovery.Complete), node.CompareBools(isInService(a), isInService(b)))
	}), true
}

// newestRepository returns the node that can restore the most commits.
func newestRepository(f Facts) (api.MemberStatus, bool) {
	nodes := f.membersWhere(func(m api.MemberStatus) bool {
		return m.Repository.State == api.RepositoryRestorable && !m.Remote
	})
	if len(nodes) == 0 {
		return api.MemberStatus{}, false
	}
	return slices.MaxFunc(nodes, func(a, b api.MemberStatus) int {
		return cmp.Or(api.ComparePositions(a.Repository.Reach(), b.Repository.Reach()),
			node.CompareBools(a.DataDir.State != api.DataDirUnmounted, b.DataDir.State != api.DataDirUnmounted),
			node.CompareBools(isInService(a), isInService(b)))
	}), true
}

// hasMore reports whether a restore on archive gets commits that holder can replay from neither its WAL nor its own repository.
func hasMore(archive, holder api.MemberStatus) bool {
	if hasData(archive) || walEnd(holder).LSN == 0 {
		return false
	}
	reach := archive.Repository.Reach()
	if !archive.Repository.Local && holder.Repository.State == api.RepositoryRestorable { // both read the same repository
		reach = archive.Repository.Continued
	}
	return api.ComparePositions(reach, newestCopy(holder)) > 0
}

func reachRepository(f Facts) api.NextSteps {
	for _, m := range f.Members {
		if m.Repository.State == api.RepositoryUnreachable && !m.Remote {
			text := fmt.Sprintf("let %s reach the backup repository, which may have the newest commits%s",
				m.Name, api.Paren(m.Repository.Problem))
			return api.NextSteps{{Action: api.StepReachRepository, Node: m.Name, Text: text}}
		}
	}
	return nil
}

// promote makes holder the primary, within the present generation if that is possible.
func promote(f Facts, holder api.MemberStatus) choice {
	switch {
	case f.Quorum == QuorumLost, holder.OutOfService != "", holder.EtcdDiffers, holder.EtcdUnsure:
		return startGeneration(f, holder)
	case holder.Remote:
		return moveSite(f, holder)
	case api.ComparePositions(holder.Repository.End(), walEnd(holder)) > 0 && walEnd(holder).LSN != 0:
		c := startGeneration(f, holder)
		c.reason = "the backup repository has commits that " + holder.Name + " lacks, and a failover would not replay them"
		return c
	case holder.Maintenance != nil:
		return leaveMaintenance(holder)
	case holder.Unfit("") != "":
		return choice{NextStep: api.NextStep{Action: api.StepRepairHost, Node: holder.Name},
			reason: holder.Name + " has the newest data, but " + holder.Unfit("it") + ": see pgha doctor there"}
	}
	c := choice{NextStep: run(holder.Name, "pgha failover --allow-data-loss "+holder.Name)}
	c.Loses = "the commits that " + holder.Name + " lacks"
	return c
}

func leaveMaintenance(m api.MemberStatus) choice {
	return choice{NextStep: run(m.Name, "pgha maintenance leave "+m.Name), reason: m.Unfit(m.Name)}
}

// startGeneration recovers the cluster's state on m, without all other members.
func startGeneration(f Facts, m api.MemberStatus) choice {
	command := "pgha recover quorum"
	if m.Recovery.NeedsSnapshot {
		if m.Recovery.Snapshot == "" {
			return choice{NextStep: api.NextStep{Action: api.StepRepairHost, Node: m.Name},
				reason: m.Name + " has the newest data, but neither etcd's data nor a snapshot of it: pgha help no-snapshot-is-left"}
		}
		command = "pgha snapshot restore"
	}
	if !m.Recovery.Complete || !hasData(m) || m.OutOfService != "" {
		command += " --allow-data-loss"
	}
	if m.Recovery.NeedsSnapshot {
		command += " " + m.Recovery.Snapshot
	}
	c := choice{NextStep: run(m.Name, command), reason: strings.ReplaceAll(m.Recovery.Text, "this node", m.Name)}
	if !slices.ContainsFunc(f.Members, func(other api.MemberStatus) bool { return other.Reachable && other.Name != m.Name }) {
		c.reason = strings.TrimPrefix(c.reason+"; if this is a cloned VM, see pgha help vm-backups", "; ")
	}
	c.Loses = "any commits that neither " + m.Name + " nor its backup repository has"
	c.StopFirst = names(f.membersWhere(func(other api.MemberStatus) bool {
		isKept := other.Remote && m.OutOfService == ""
		return other.Name != m.Name && isInService(other) && !isKept
	}))
	return c
}

// restore fills the data directory of m from its repository and its remaining WAL. That needs a quorum, without the nodes whose
// data the command cannot prove to be older.
func restore(f Facts, m api.MemberStatus, givesUpNewerCopy bool) choice {
	if m.DataDir.State == api.DataDirUnmounted {
		return choice{NextStep: mountDisk(m), reason: "if the disk of " + m.Name + " is lost, the backups can be restored onto an empty one"}
	}
	older := f.membersWhere(func(other api.MemberStatus) bool {
		isOlder := other.Version == m.Version && other.Repository.OwnWAL.LSN != 0 && !other.WALGrows && m.Repository.Covers(dataEnd(other))
		return isInService(other) && hasData(other) && !isOlder
	})
	voters, votes := api.CountVoters(f.Members)
	_, lostVotes := api.CountVoters(older)
	reason := fmt.Sprintf("the backups on %s reach until %s", m.Name, api.TargetTime(m.Repository.Until))
	loses := "the commits that were not archived"
	if m.Repository.Continued.LSN != 0 {
		reason += ", and its remaining WAL continues them"
		loses = "any commits that neither these backups nor that WAL has"
	}
	if f.Quorum == QuorumLost || !isInService(m) || votes-lostVotes <= voters/2 {
		c := startGeneration(f, m)
		if c.Action == api.StepRun {
			c.reason = reason + ", and their restore needs a quorum"
		}
		return c
	}
	if m.Maintenance != nil {
		return leaveMaintenance(m)
	}
	c := choice{NextStep: run(m.Name, "pgha restore --to latest"), reason: reason}
	if givesUpNewerCopy {
		c.Command += " --allow-data-loss"
	}
	c.StopFirst, c.Loses = names(older), loses
	return c
}

// rebuild is disaster recovery. The vote of a witness would let a data node that returns become a second primary.
func rebuild(f Facts) choice {
	return choice{
		NextStep: api.NextStep{Action: api.StepProvideHost, Command: "pgha init --restore-file FILE",
			Loses:     "the commits that were not archived",
			StopFirst: names(f.membersWhere(func(m api.MemberStatus) bool { return m.Reachable }))},
		reason: "a witness has no data, but the backups can rebuild the cluster: FILE has the recovery key, or is a copy of " +
			"a data node's local repository (pgha help disaster-recovery)",
	}
}
