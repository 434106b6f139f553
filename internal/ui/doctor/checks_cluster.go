package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/netpath"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
)

// IDs of checks that other checks refer to.
const (
	checkDaemon    = "daemon"
	checkMembers   = "members"
	checkLosses    = "lost-data"
	checkUnread    = "unread"
	checkPrimary   = "primary"
	checkPostgres  = "postgres"
	checkProcesses = "processes"
	checkPorts     = "ports"
	checkNetwork   = "network"
	checkDisk      = "disk-space"
	checkSize      = "cluster-size"
	checkLoad      = "load"
	checkConfig    = "config-file"
)

// followStatus is the remedy of the checks whose next step depends on the whole cluster.
const followStatus = "The right step depends on the other nodes and the backups. Follow the lines marked -> in pgha status."

var clusterChecks = []Check{
	{
		ID: checkDaemon, Group: "cluster", Subject: "the daemon on this host",
		Impact: "Without the daemon a primary blocks its clients within seconds, and the node cannot vote or be promoted.",
		Remedy: "Run the command that the finding shows. PostgreSQL may still be running; starting pgha does not restart it.",
		cluster: func(o *Observation) verdict {
			return decideDaemon(o.Down)
		},
	},
	{
		ID: checkLosses, Group: "cluster", Subject: "that every node has its database and etcd's data",
		Impact:  "Such a node cannot take over, and does not recover by itself.",
		Remedy:  followStatus,
		cluster: fromStatus(api.LossCodes()...),
	},
	{
		ID: checkMembers, Group: "cluster", Subject: "that every node answers",
		Impact: "While a node is down or cut off, the cluster may not survive another failure.",
		Remedy: "Start the host, or pgha on it. If pgha runs there: pgha help unreachable-node. " +
			"If the machine is lost for good, replace it: pgha help replace-a-vm.",
		cluster: decideMembers,
	},
	{
		ID: checkUnread, Group: "cluster", Subject: "that all checks could run",
		Impact: "A skipped check may hide a problem.",
		Remedy: "The finding names the source and why it cannot be read; fix that and run pgha doctor again.",
		cluster: func(*Observation) verdict {
			return verdict{} // see unreadFindings
		},
	},
	{
		ID: checkPrimary, Group: "cluster", Subject: "that there is a primary", causes: []string{checkLosses, checkMembers},
		Impact: "Without a primary, clients cannot write.",
		Remedy: "An eligible replica is promoted automatically within seconds. If none is, see why: pgha status.",
		cluster: func(o *Observation) verdict {
			if o.Status.Health == api.Healthy || o.Status.Health == api.Degraded {
				return verdict{}
			}
			v := critical(o.Status.Verdict, o.nextStep())
			if o.Status.Health == api.Unknown {
				v.severity = Unknown
			}
			return v
		},
	},
	{
		ID: "quorum", Group: "cluster", Subject: "how many more nodes can fail", causes: []string{checkLosses, checkMembers},
		Impact:  "Writes need a majority of the nodes that vote.",
		Remedy:  followStatus,
		cluster: decideQuorum,
	},
	{
		ID: checkSize, Group: "cluster", Subject: "two data nodes and a witness",
		Impact:  "With fewer than three hosts, the loss of one machine stops writes or loses the data.",
		Remedy:  "Create a token and join the missing node: pgha token create, or pgha token create --witness.",
		cluster: decideSize,
	},
	{
		ID: "etcd-members", Group: "cluster", Subject: "that etcd's members match the member list", needs: []string{srcPgha},
		Impact:  "An orphaned etcd member counts as a node that votes and is permanently down.",
		Remedy:  "pgha member list shows both lists; pgha member remove removes an orphaned member.",
		cluster: decideEtcdMembers,
	},
	{
		ID: "etcd-data", Group: "cluster", Subject: "that etcd's members hold the same data", needs: []string{srcPgha},
		Impact: "A transaction that failed on the other members may succeed on a diverged member, so its node cannot be the primary.",
		Remedy: followStatus,
		node:   fromReport(api.CodeEtcdData),
	},
	{
		ID: "patroni-members", Group: "cluster", Subject: "that Patroni's members match the member list",
		needs: []string{srcPgha}, causes: []string{checkMembers, checkPostgres, checkProcesses},
		Impact:  "Patroni promotes only its own members. An unknown member is left over from another cluster.",
		Remedy:  "For a missing node, run pgha logs patroni there. Stop an unknown Patroni on the host where it runs.",
		cluster: decidePatroniMembers,
	},
	{
		ID: "proxy", Group: "cluster", Subject: "that HAProxy's servers match the data nodes and the primary",
		needs: []string{srcProxy, srcPgha}, dataOnly: true,
		causes: []string{checkPrimary, checkMembers, checkProcesses, checkPostgres, checkNetwork},
		Impact: "HAProxy routes clients to the primary; with a wrong server, connections fail or hang.",
		Remedy: "pgha reload reloads HAProxy's configuration; pgha logs haproxy shows why a server is marked down.",
		node:   decideProxy,
	},
	{
		ID: "sync", Group: "cluster", Subject: "that acknowledged commits are on two nodes",
		causes:  []string{checkMembers, checkPostgres, checkProcesses, checkNetwork, checkSize, "data", checkPrimary},
		Impact:  "Until a replica is in sync again, the loss of the primary loses commits.",
		Remedy:  "Bring the replica back; it catches up automatically. pgha status shows its lag.",
		cluster: decideSync,
	},
	{
		ID: "timelines", Group: "cluster", Subject: "that replicas are on the primary's timeline", causes: []string{checkPrimary},
		Impact: "A replica on another timeline has diverged: it does not replicate and cannot be promoted.",
		Remedy: "Patroni rewinds such a replica automatically, shortly after a failover. If the problem persists, " +
			"rebuild the replica: pgha reinit NODE.",
		cluster: fromStatus(api.CodeReplicaDiverged),
	},
	{
		ID: "paused", Group: "cluster", Subject: "that automatic failover is on",
		Impact:  "While failover is paused, a failed primary is not replaced.",
		Remedy:  "Run pgha resume when the planned work is done.",
		cluster: fromStatus(api.CodeFailoverPaused),
	},
	{
		ID: "maintenance", Group: "cluster", Subject: "nodes in maintenance",
		Impact:  "A node in maintenance is not promoted, so the primary cannot fail over to it.",
		Remedy:  "pgha maintenance leave NODE, when the work is done.",
		cluster: fromStatus(api.CodeMaintenance),
	},
	{
		ID: "gate", Group: "cluster", Subject: "that the fencing gate is open on the primary and no other node", needs: []string{srcPgha},
		dataOnly: true, causes: []string{checkPrimary, checkMembers},
		Impact: "The fencing gate admits clients to one primary. If it is closed there, writes fail; if it is open elsewhere, " +
			"split-brain is possible.",
		Remedy: "The gate opens and closes automatically; pgha status shows what it waits for. " +
			"If nftables rules were changed manually, restart the daemon: systemctl restart pgha.",
		node: decideGate,
	},
	{
		ID: "version", Group: "cluster", Subject: "that all nodes run the same pgha version",
		Impact:  "Adjacent versions are meant to run together only during an upgrade.",
		Remedy:  "Finish the upgrade: pgha upgrade, on a data node that has the newer version.",
		cluster: fromStatus(api.CodeMixedVersions),
	},
	{
		ID: "starting", Group: "cluster", Subject: "that every node has finished starting",
		needs: []string{srcPgha}, causes: []string{checkLosses, checkMembers, "quorum", checkNetwork},
		Impact: "A node that is still starting is not in service yet.",
		Remedy: "The finding shows what the node is waiting for.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Pgha.Report.Waiting == "" {
				return verdict{}
			}
			return warn("the node is still starting: "+f.Pgha.Report.Waiting, "pgha logs").onNode()
		},
	},
	{
		ID: "problems", Group: "cluster", Subject: "problems reported by the nodes",
		needs: []string{srcPgha}, causes: []string{checkLosses, checkMembers, checkNetwork},
		Impact: "A pgha component has failed and is retrying.",
		Remedy: "The finding describes the problem; pgha logs shows when it began.",
		node:   func(_ *Observation, f *Facts) verdict { return decideProblems(f.Pgha.Report) },
	},
}

func decideMembers(o *Observation) verdict {
	var vs []verdict
	for _, m := range o.Members {
		reason, failed := o.NodeErrors[m.Name]
		if !failed {
			continue
		}
		s, _ := o.memberStatus(m.Name)
		tried, hostUp := probeOutcome(o, m.Name)
		cause, locked := lockedOut(o, m.Name)
		cutOff := decideCutOff(o, s)
		switch {
		case locked:
			vs = append(vs, render(cause))
		case s.Reachable && len(suspectClocks(o)) > 0:
			vs = append(vs, verdict{severity: Unknown, message: m.Name + " answers, but cannot be checked: " + reason,
				command: suspectClocks(o)[0].Remedy})
		case m.State == cluster.StateJoining:
			vs = append(vs, warn(m.Name+" has not finished joining",
				"run pgha join there again, or remove the node: pgha member remove "+m.Name))
		case cutOff.severity != OK:
			vs = append(vs, cutOff)
		case s.Reachable:
			vs = append(vs, verdict{severity: Unknown, message: m.Name + " answers, but cannot be checked: " + reason,
				command: "pgha upgrade, if it runs an older version"})
		case o.pathState(o.LocalNode, m.Name) == netpath.Open:
			vs = append(vs, critical("pgha on "+m.Name+" accepts connections, but does not answer", "on "+m.Name+": pgha doctor"))
		case hostUp:
			const ifDamaged = "; if no pgha command runs there, replace that program with a copy of this host's"
			vs = append(vs, critical("pgha on "+m.Name+" does not answer, but its host is up"+ifDamaged, "on "+m.Name+": pgha status"))
		case !tried:
			vs = append(vs, critical(m.Name+" does not answer", "check that the host is up, and run there: pgha status"))
		default:
			vs = append(vs, critical(m.Name+" is unreachable: its host or network is down", o.nextStep()))
		}
	}
	return combine(vs...)
}

// probeOutcome reports whether any node probed the member, and whether its host answered on any port. A refused connection counts
// as an answer.
func probeOutcome(o *Observation, name string) (tried, answered bool) {
	for _, f := range o.sortedFacts() {
		for _, r := range f.Reached {
			if r.Member == name {
				tried, answered = true, answered || r.Error == "" || r.Refused
			}
		}
	}
	return tried, answered
}

func decideQuorum(o *Observation) verdict {
	members := slices.Clone(o.Status.Members)
	for i, m := range members {
		members[i].Reachable = m.Reachable || o.Nodes[m.Name] != nil // status has a shorter timeout
	}
	voters, up := api.CountVoters(members)
	spare := up - (voters/2 + 1)
	switch {
	case voters == 0:
		return verdict{severity: Unknown, message: "the nodes that vote are not known here", command: "pgha status"}
	case spare < 0 && o.Status.Conditions.Has(api.CodeQuorumLost):
		return critical(o.Status.Verdict, o.nextStep())
	case spare < 0:
		return critical(fmt.Sprintf("%d of %d votes are present: there is no quorum, and clients cannot write", up, voters), o.nextStep())
	case spare == 0 && voters > 2:
		return critical(fmt.Sprintf("%d of %d votes are present: the loss of one more stops all writes", up, voters), o.nextStep())
	}
	return fromStatus(api.CodeEvenVoters)(o)
}

func decideSize(o *Observation) verdict {
	if len(o.Members) == 0 {
		return verdict{severity: Unknown, message: "the cluster's members are not known here", command: "pgha status"}
	}
	return fromStatus(api.CodeSingleDataNode, api.CodeNoWitness, api.CodeVotersPending)(o)
}

func decideEtcdMembers(o *Observation) verdict {
	vs := []verdict{fromStatus(api.CodeEtcdOrphanMember)(o)}
	for _, f := range o.sortedFacts() {
		etcd := f.Pgha.Etcd
		if len(etcd.Members) == 0 || !etcd.HasLeader {
			continue
		}
		for _, m := range o.Members {
			if m.State == cluster.StateJoining {
				continue
			}
			if _, ok := o.memberStatus(m.Name); ok && !isEtcdMember(m, f) {
				vs = append(vs, critical(m.Name+" is a node of this cluster, but not a member of etcd",
					"remove and rejoin the node: pgha member remove "+m.Name))
			}
		}
		return combine(vs...) // all nodes have the same member list
	}
	if !o.hasSource(srcPgha) {
		return verdict{} // reported as an unread source
	}
	return verdict{severity: Unknown, message: "no node could list etcd's members", command: "pgha member list"}
}

func isEtcdMember(m cluster.Member, f *Facts) bool {
	for _, e := range f.Pgha.Etcd.Members {
		if e.Name == m.Name || e.PeerURL == m.PeerURL() {
			return true
		}
	}
	return false
}

func decidePatroniMembers(o *Observation) verdict {
	for _, f := range o.sortedFacts() {
		if len(f.Pgha.Patroni) == 0 {
			continue
		}
		var vs []verdict
		for _, m := range o.dataNodes() {
			if m.State != cluster.StateJoining && !slices.Contains(f.Pgha.Patroni, m.Name) {
				vs = append(vs, critical(m.Name+" is a data node, but not a member of Patroni", "see why: pgha logs patroni, on "+m.Name))
			}
		}
		for _, name := range f.Pgha.Patroni {
			if !slices.ContainsFunc(o.dataNodes(), func(m cluster.Member) bool { return m.Name == name }) {
				vs = append(vs, warn(fmt.Sprintf("Patroni has a member %q that is not a data node of this cluster", name),
					"stop that Patroni on the host where it runs; its entry then expires"))
			}
		}
		return combine(vs...)
	}
	if !o.hasSource(srcPgha) {
		return verdict{}
	}
	return verdict{severity: Unknown, message: "no node could list Patroni's members", command: "pgha status"}
}

func decideProxy(o *Observation, f *Facts) verdict {
	var known, up []string
	reason := ""
	for _, s := range f.Proxy {
		if s.Backend != haproxy.BackendReadWrite {
			continue
		}
		known = append(known, s.Name)
		if s.Up {
			up = append(up, s.Name)
		} else if s.Name == o.Status.Leader {
			reason = s.Why
		}
	}
	var vs []verdict
	for _, m := range o.dataNodes() {
		if m.State != cluster.StateJoining && !slices.Contains(known, m.Name) {
			vs = append(vs, warn("HAProxy does not know the data node "+m.Name, "pgha reload "+f.Node))
		}
	}
	for _, name := range known {
		if !slices.ContainsFunc(o.dataNodes(), func(m cluster.Member) bool { return m.Name == name }) {
			vs = append(vs, warn(fmt.Sprintf("HAProxy has a server %q that is not a data node", name), "pgha reload "+f.Node))
		}
	}
	switch leader := o.Status.Leader; {
	case leader == "" || slices.Equal(up, []string{leader}):
	case len(up) == 0:
		if reason != "" {
			reason = " (" + reason + ")"
		}
		vs = append(vs,
			critical(fmt.Sprintf("clients of this node cannot write: HAProxy marks the primary %s as down%s", leader, reason),
				"pgha logs haproxy").onNode())
	default:
		vs = append(vs,
			critical(fmt.Sprintf("HAProxy routes writes to %s, but the primary is %s", api.AndList(up), leader), "pgha reload "+f.Node))
	}
	return combine(vs...)
}

func decideSync(o *Observation) verdict {
	v := fromStatus(api.CodeCommitsAtRisk, api.CodeReplicaNotInSync)(o)
	v.command = "wait until the replica has caught up, or see why it does not: pgha status" // the condition refers to doctor
	return v
}

func decideGate(o *Observation, f *Facts) verdict {
	switch g := f.Pgha.Report.Gate; {
	case g == nil:
		return verdict{severity: Unknown, message: "the state of the fencing gate is not known yet", command: "pgha status"}
	case g.Error != "":
		return critical("the fencing gate has an error: "+g.Error, "systemctl restart pgha").onNode()
	case o.Status.Leader == f.Node:
		return render(api.ClosedGate(f.Node, g)...)
	case !g.AdmitsWriters():
		return verdict{}
	case o.Nodes[o.Status.Leader] == nil || !o.Nodes[o.Status.Leader].Pgha.Report.Gate.AdmitsWriters(): // the status may be older
		return verdict{severity: Unknown, message: "the node accepts writes, and this host cannot confirm that it is the primary",
			command: "pgha status"}.onNode()
	}
	return critical("the node's fencing gate is open for writes, but it is not the primary",
		"pgha status; if this persists: systemctl stop pgha").onNode()
}

// nextStep returns the cluster's next step as a remedy. The daemon of an older version sends only its to-do list.
func (o *Observation) nextStep() string {
	return cmp.Or(o.Status.Next.String(), strings.Join(o.Status.ToDo, "; "), "pgha status")
}

// formatNodesByValue formats groups of nodes, such as "n1 and n2 15.4; n3 15.5".
func formatNodesByValue(nodesByValue map[string][]string) string {
	var parts []string
	for v, names := range nodesByValue {
		slices.Sort(names)
		parts = append(parts, api.AndList(names)+" "+v)
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

// formatDuration formats a duration in a single, readable unit.
func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", int(d.Hours()/24))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", int(d.Hours()))
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", int(d.Minutes()))
	case d >= 2*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Round(time.Millisecond).String()
}
