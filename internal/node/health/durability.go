package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

// evaluateDurability derives the guarantee for acknowledged commits from the replication state and PostgreSQL's commit settings.
func evaluateDurability(o observation) api.Promise {
	p, e := replicationDurability(o), o.evidence[o.leader]
	switch {
	case !p.Holds || e == nil:
		return p
	case !e.Looked:
		return api.Promise{Mode: p.Mode,
			Text: fmt.Sprintf("not known yet: checking the settings of PostgreSQL on %s for durability", o.leader)}
	}
	p = applyUnsafeSettings(p, o)
	p.Text += unloggedText(o.unlogged)
	return p
}

// unloggedText names the unlogged tables, which no guarantee covers. Their owners chose that, but on a single server the tables
// would retain their rows.
func unloggedText(u postgres.UnloggedTables) string {
	if u.Count == 0 {
		return ""
	}
	subject, names := "1 unlogged table is", strings.Join(u.Names, ", ")
	if u.Count > 1 {
		subject = fmt.Sprintf("%d unlogged tables are", u.Count)
	}
	if u.Count > len(u.Names) {
		names += ", …"
	}
	return fmt.Sprintf("; %s emptied by every failover or switchover: %s", subject, names)
}

// applyUnsafeSettings downgrades p for unsafe settings on the primary and its synchronous replicas.
func applyUnsafeSettings(p api.Promise, o observation) api.Promise {
	var all, some []string // settings that affect all commits, or only some
	for _, m := range o.members {
		e := o.evidence[m.Name]
		if e == nil || m.Name != o.leader && !m.Sync {
			continue
		}
		for _, d := range e.Dangers {
			switch {
			case !d.Commits:
				continue
			case d.Whose == "":
				all = append(all, fmt.Sprintf("%s=%s on %s: %s", d.Name, d.Value, m.Name, d.Harm))
			default:
				some = append(some, fmt.Sprintf("%s (%s=%s)", d.Whose, d.Name, d.Value))
			}
			p.Weakened = append(p.Weakened, d)
		}
	}
	switch {
	case len(p.Weakened) == 0:
		return p
	case len(all) > 0 && p.Mode == "sync":
		p.Text = "synchronous, but " + strings.Join(all, "; ")
	case len(all) > 0:
		p.Text = "asynchronous, but " + strings.Join(all, "; ")
	case p.Mode == "sync":
		p.Text += ", except those of " + strings.Join(some, ", ")
	default:
		p.Text += ", and a crash may lose commits of " + strings.Join(some, ", ")
	}
	p.Holds, p.AtRisk = false, true
	return p
}

// applyEvidence records each node's observed commit behavior. A standby that the primary's commits do not wait for is not
// synchronous, regardless of Patroni's sync key.
func (o *observation) applyEvidence(reports map[string]api.Report) {
	o.evidence = map[string]*api.Evidence{}
	for name, r := range reports {
		o.evidence[name] = r.Postgres.Evidence
	}
	o.unlogged = reports[o.leader].Unlogged
	e := o.evidence[o.leader]
	if e == nil || o.async {
		return
	}
	for i := range o.members {
		m := &o.members[i]
		m.Sync = m.Sync && (m.Name == o.leader || postgres.WaitsForStandby(e.Standbys, m.Name))
	}
}

func replicationDurability(o observation) api.Promise {
	var sync, listed []string // running sync replicas; all in the sync key, which commits never outrun
	var behind []string       // should have every commit, but do not
	lag, replicas := int64(0), 0
	complete := map[string]bool{}
	if o.leader == "" {
		for _, m := range o.lossAnalysis().Complete() {
			complete[m.Name] = true
		}
	}
	for _, m := range o.members {
		lacksCommits := m.LacksCommits || m.DataDir.IsAbsent() || m.OutOfService == api.CodeDiskRolledBack
		if lacksCommits && o.leader == "" && (m.Sync || m.Name == o.lastPrimary) {
			behind = append(behind, m.Name)
		}
		running := m.Reachable && m.Postgres == api.Replica
		// Patroni rewrites the sync key before it promotes, so the new leader is no longer listed there.
		promoted := running && m.Name == o.promoting && m.Name != o.lastPrimary
		if (m.Sync || promoted) && m.Name != o.leader && !lacksCommits || complete[m.Name] {
			listed = append(listed, m.Name)
			if running {
				sync = append(sync, m.Name)
			}
		}
		if running && !m.NotStreaming && !m.Remote {
			replicas++
			lag = max(lag, m.LagBytes)
		}
	}
	mode := map[bool]string{false: "sync", true: "async"}[o.async]
	hasRemoteCopy := slices.ContainsFunc(o.members, isRemoteReplica)
	isDataExpected := !o.isNew && !o.phases().RestoreUnfinished() && !o.phases().MajorUpgradeUnderway()
	switch {
	case o.leader == "" && o.isBroken(o.lastPrimary) && len(listed) == 0:
		text := "there is no primary now, and the last commits may be only in the WAL and the backups of " + o.lastPrimary
		return api.Promise{Mode: mode, AtRisk: true, Text: text}
	case o.leader == "" && isDataExpected && isDataMissingEverywhere(o.members):
		return api.Promise{Mode: mode, AtRisk: true, Text: "no node that answers has the data"}
	case o.async && o.leader != "" && replicas == 0 && hasRemoteCopy:
		return api.Promise{Mode: "async", AtRisk: true,
			Text: "asynchronous, and no replica streams in the active site: the loss of the primary would lose the latest commits"}
	case o.async:
		return asyncDurability(o, lag, replicas)
	case len(sync) == 0 && len(behind) > 0:
		text := "synchronous; there is no primary now, and acknowledged commits are missing on " + strings.Join(behind, ", ")
		return api.Promise{Mode: "sync", AtRisk: true, Text: text}
	case o.leader == "" && len(listed) == 0 && len(o.lossAnalysis().AnyOf) > 0:
		return api.Promise{Mode: "sync", Text: fmt.Sprintf("synchronous and strict; there is no primary now, "+
			"and every acknowledged commit is on %s and on %s", o.lastPrimary, strings.Join(o.strictCopies, " or "))}
	case o.leader == "":
		return durabilityWithoutPrimary(cmp.Or(o.lastPrimary, o.unreachableLeader, "the last primary"), sync, listed)
	case o.isBroken(o.leader):
		text := "synchronous, but the data directory of " + o.leader + " is broken"
		if len(listed) > 0 {
			text += ": the commits are safe only on " + strings.Join(listed, ", ")
		}
		return api.Promise{Mode: "sync", AtRisk: true, Text: text}
	case len(sync) > 0:
		return api.Promise{Mode: "sync", Holds: true,
			Text: "synchronous: every acknowledged commit is on " + o.leader + " and " + strings.Join(sync, ", ")}
	case len(listed) > 0:
		return api.Promise{Mode: "sync", Text: fmt.Sprintf("synchronous: every acknowledged commit is on %s and %s, "+
			"which is unavailable",
			o.leader, strings.Join(listed, ", "))}
	case hasRemoteCopy:
		return api.Promise{Mode: "sync", AtRisk: true,
			Text: "synchronous, but no replica is in sync now: commits are on " + o.leader + " alone until they reach the remote site"}
	}
	return api.Promise{Mode: "sync", AtRisk: true,
		Text: "synchronous, but no replica is in sync now: commits are on " + o.leader + " alone"}
}

func isDataMissingEverywhere(members []api.MemberStatus) bool {
	answering := slices.DeleteFunc(slices.Clone(members),
		func(m api.MemberStatus) bool { return m.Role != cluster.RoleData || !m.Reachable })
	return len(answering) > 0 && !slices.ContainsFunc(answering, func(m api.MemberStatus) bool { return !m.DataDir.IsAbsent() })
}

func asyncDurability(o observation, lag int64, replicas int) api.Promise {
	switch {
	case o.leader == "":
		return api.Promise{Mode: "async", AtRisk: true,
			Text: "asynchronous; there is no primary now, and unreplicated commits are only on the last primary's disk"}
	case replicas == 0:
		return api.Promise{Mode: "async", AtRisk: true,
			Text: "asynchronous, and no replica streams: the loss of the primary would lose data"}
	}
	return api.Promise{Mode: "async", Holds: true,
		Text: fmt.Sprintf("asynchronous: the loss of the primary would lose the commits that no replica has received (now %s)", api.LagText(lag))}
}

func durabilityWithoutPrimary(last string, sync, listed []string) api.Promise {
	switch {
	case len(sync) > 0:
		return api.Promise{Mode: "sync",
			Text: "synchronous; there is no primary now, and every acknowledged commit is on " + strings.Join(sync, ", ")}
	case len(listed) > 0:
		return api.Promise{Mode: "sync", Text: fmt.Sprintf("synchronous; there is no primary now, and every acknowledged commit is on %s and %s",
			last, strings.Join(listed, ", "))}
	}
	return api.Promise{Mode: "sync", AtRisk: true,
		Text: fmt.Sprintf("synchronous; there is no primary now, and no replica was in sync: the last commits may be on %s alone", last)}
}
