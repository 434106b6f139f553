package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

var networkChecks = []Check{
	{
		ID: checkNetwork, Group: "network", Subject: "that the nodes reach each other, both ways",
		needs: []string{srcNetwork}, causes: []string{checkMembers, checkProcesses},
		Impact:  "Over a broken path, a node may vote but not replicate, or replicate but not vote.",
		Remedy:  "The finding names a blocked port, an MTU black hole or a wrong source address. pgha help unreachable-node has the repair of each.",
		cluster: decideNetwork,
	},
	{
		ID: "latency", Group: "network", Subject: "that the network latency suits the timing profile",
		needs: []string{srcNetwork, srcPgha}, causes: []string{checkLoad, checkNetwork, checkMembers},
		Impact: "Each lease renewal needs a quorum; high latency can fence the primary unnecessarily.",
		Remedy: "Use timeouts that suit the latency: " + profileChoice,
		node:   decideLatency,
	},
	{
		ID: "contact", Group: "network", Subject: "heartbeat gaps, and whether the profile instant would have failed over",
		dataOnly: true, needs: []string{srcPgha}, causes: []string{checkMembers},
		Impact: "The profile instant fails over after 0.7 s without a heartbeat from the primary, " +
			"so such pauses cause unnecessary failovers.",
		Remedy: "Find the cause of the pauses: VM snapshots, live migration, or a switch or bond failover. " +
			"Keep the profile fast until pauses are rare.",
		node: decideHeartbeat,
	},
	{
		ID: "firewall", Group: "network", Subject: "pgha's own firewall", needs: []string{srcFirewall}, causes: []string{checkMembers},
		Impact: "The firewall admits only the traffic that the cluster and its clients need.",
		Remedy: "pgha restores its nftables table after an external change. If that fails, the finding shows why; " +
			"pgha firewall show lists the rules and dropped packets.",
		cluster: nil, node: func(_ *Observation, f *Facts) verdict { return decideFirewall(f.Firewall) },
	},
	{
		ID: "firewall-trial", Group: "network", Subject: "unconfirmed firewall changes",
		needs:  []string{srcPgha},
		Impact: "An unconfirmed change is rolled back automatically.",
		Remedy: "Run pgha firewall confirm from a new connection; pgha firewall cancel rolls the change back immediately.",
		node:   fromReport(api.CodeFirewallUnconfirmed),
	},
	{
		ID: "other-firewalls", Group: "network", Subject: "other firewalls on the hosts", needs: []string{srcFirewall},
		Impact: "pgha cannot admit traffic that another firewall drops.",
		Remedy: "Open pgha's ports there, with the command that the finding names, or turn that firewall off and use pgha firewall apply --mode host.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, o := range f.Firewall.Others {
				commands := strings.ReplaceAll(o.Advice, "\n", "; ") // a finding's command is printed on one line
				if len(o.Blocks) > 0 {
					vs = append(vs,
						critical(fmt.Sprintf("%s blocks pgha's ports: %s", o.Name, formatPorts(o.Blocks)),
							cmp.Or(commands, "open the ports in that firewall")).onNode())
				} else if o.BlocksHeartbeat {
					vs = append(vs, warn(o.Name+" blocks the heartbeats between the nodes (UDP on the API port)", commands).onNode())
				}
			}
			return combine(vs...)
		},
	},
	{
		ID: "clock-offset", Group: "network", Subject: "that the clocks agree",
		Impact: "With clock skew, nodes cannot join, backups and commits get wrong dates, and TLS may fail. " +
			"Fencing is not affected.",
		Remedy:  "Synchronize the clock: apt install chrony, then chronyc makestep. systemd-timesyncd also works.",
		cluster: fromStatus(api.CodeClockWrong, api.CodeClockDisputed, api.CodeClockDrift),
	},
	{
		ID: "clock-sync", Group: "network", Subject: "that the clock is synchronized (NTP)", needs: []string{srcClock},
		Impact: "An unsynchronized clock drifts by seconds a week.",
		Remedy: "apt install chrony, or systemctl enable --now systemd-timesyncd; then check with timedatectl. " +
			"Some hypervisors synchronize the clock without informing the kernel.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Clock.Synchronised {
				return verdict{}
			}
			return note("the kernel reports that no time service synchronizes the clock", "timedatectl").onNode()
		},
	},
}

func formatPorts(ps []uint16) string {
	var out []string
	for _, p := range ps {
		out = append(out, fmt.Sprint(p))
	}
	return strings.Join(out, ", ")
}

// isExpectedFailure reports whether a probe failed because the target's gate is closed or its process is stopped. Other checks
// report both.
func isExpectedFailure(o *Observation, r Probe) bool {
	f := o.Nodes[r.Member]
	if f == nil || f.Unread[srcPgha] != "" {
		return false
	}
	rep := f.Pgha.Report
	switch r.What {
	case servicePostgres:
		return rep.Gate != nil && !rep.Gate.Open || rep.Postgres.Role == ""
	case servicePatroni:
		return isProcessDown(rep, "patroni")
	}
	return false
}

func isProcessDown(r api.Report, name string) bool {
	return slices.ContainsFunc(r.Children, func(c api.ChildReport) bool { return c.Name == name && c.State != "running" })
}

func decideHeartbeat(_ *Observation, f *Facts) verdict {
	r := f.Pgha.Report
	if r.Contact == nil || r.Gate == nil {
		return verdict{}
	}
	if r.Contact.Problem != "" {
		return warn("the heartbeat is not working: "+r.Contact.Problem, "pgha logs")
	}
	text, profile := r.Contact.Text("this host", r.Gate.Promise, f.At), cmp.Or(f.Pgha.Settings.Profile, "fast")
	switch {
	case text == "":
		return verdict{}
	case profile == "instant":
		return warn(text+": on the primary, each such pause causes a failover", "pgha config set profile=fast")
	}
	return note(text+": "+api.WouldFailOver, "keep the profile "+profile)
}

func decideLatency(o *Observation, f *Facts) verdict {
	limit := gate.TimersFor(f.Pgha.Settings.Profile).TxnTimeout / 4
	var vs []verdict
	for _, r := range f.Reached {
		switch otherSite := cluster.InDifferentSites(o.Members, f.Node, r.Member); {
		case otherSite && r.Trip.Truncate(10*time.Millisecond) > cluster.MaxSiteRoundTrip: // Trip includes the time to answer
			vs = append(vs, warn(fmt.Sprintf("the round trip to %s takes %s, and the limit between sites is %s",
				r.Member, formatDuration(r.Trip), cluster.MaxSiteRoundTrip), "check the link between the sites, or choose a closer site"))
		case !otherSite && r.Trip > limit:
			vs = append(vs, warn(fmt.Sprintf("the round trip to %s takes %s, too long for profile %s",
				r.Member, formatDuration(r.Trip), cmp.Or(f.Pgha.Settings.Profile, "fast")),
				longerTimeoutsOr(f.Pgha.Settings.Profile, "remove a distant replica and join it again with pgha token create --site NAME")))
		}
	}
	return combine(vs...)
}

func decideFirewall(s api.FirewallState) verdict {
	switch {
	case len(s.Problems) > 0:
		return warn(joinTruncated(s.Problems), "pgha firewall show")
	case !s.InSync:
		return warn("pgha's nftables table was changed externally; it will be restored automatically", "pgha firewall show")
	case s.File == config.FirewallOff || s.Settings.Mode == config.FirewallOff:
		if len(s.Others) == 0 {
			return note("pgha's firewall is off, and no other was found: the host's ports are unprotected", "pgha firewall show")
		}
	}
	return verdict{}
}

func isTLSFailure(r Probe) bool {
	return strings.Contains(r.Error, "x509:") || strings.Contains(r.Error, "tls:")
}

func suspectClocks(o *Observation) api.Conditions {
	return o.Status.Conditions.With(api.CodeClockWrong, api.CodeClockDisputed)
}

// lockedOut returns the condition of a member that runs, but fails at TLS because of a clock or a certificate's dates.
func lockedOut(o *Observation, name string) (api.Condition, bool) {
	for _, c := range o.Status.Conditions.With(api.CodeMemberUnreachable).On(name) {
		if c.Subject == api.SubjectLockedOut {
			return c, true
		}
	}
	return api.Condition{}, false
}
