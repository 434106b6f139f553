package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

const (
	clockWarn     = 500 * time.Millisecond
	clockCritical = cluster.MaxClockSkew
)

var networkChecks = []Check{
	{
		ID: checkNetwork, Group: "network", Subject: "that the nodes reach each other, both ways",
		needs: []string{srcNetwork}, causes: []string{checkMembers, checkProcesses, checkPostgres},
		Impact:  "A connection that works one way only leads to a node that votes and cannot follow, or follows and cannot vote.",
		Remedy:  "Let the port through between the two hosts: pgha firewall show, other firewalls on them, the cloud's security groups. pgha help requirements lists the ports.",
		cluster: decideNetwork,
	},
	{
		ID: "latency", Group: "network", Subject: "the time to the other nodes and back, against the timers",
		needs: []string{srcNetwork, srcPgha}, causes: []string{checkLoad, checkNetwork, checkMembers},
		Impact: "The primary has to ask a majority for each renewal; if answers take long, it is shut out without need.",
		Remedy: "Use timers that fit the distance: pgha config set profile=steady, or wide.",
		node:   decideLatency,
	},
	{
		ID: "contact", Group: "network", Subject: "for how long hosts were silent, and what the profile instant would have made of it",
		dataOnly: true, needs: []string{srcPgha}, causes: []string{checkMembers},
		Impact: "With the profile instant a primary whose host is silent for 0.7 s is replaced: with pauses of that length it fails over for nothing.",
		Remedy: "Look for what silences the host: snapshots or live migration of the VM, a switch or a bond that fails over. Keep the profile fast until that is rare.",
		node:   decideHeartbeat,
	},
	{
		ID: "firewall", Group: "network", Subject: "pgha's own firewall", needs: []string{srcFirewall}, causes: []string{checkMembers},
		Impact:  "It lets in who has to come in, and nobody else.",
		Remedy:  "pgha writes its table again when somebody changes it. If that fails, the finding says why; pgha firewall show has the rules and what was dropped.",
		cluster: nil, node: func(_ *Observation, f *Facts) verdict { return decideFirewall(f.Firewall) },
	},
	{
		ID: "firewall-trial", Group: "network", Subject: "changes of the firewall that wait for their confirmation",
		needs:  []string{srcFirewall},
		Impact: "A change that nobody confirms is taken back by itself.",
		Remedy: "pgha firewall confirm, from a new connection; pgha firewall cancel takes it back at once.",
		node: func(_ *Observation, f *Facts) verdict {
			if t := f.Firewall.Trial; t != nil {
				return warn(fmt.Sprintf("a change by %s is taken back in %s: %s", t.Actor, formatDuration(t.Left), joinTruncated(t.What)),
					"pgha firewall confirm")
			}
			return verdict{}
		},
	},
	{
		ID: "other-firewalls", Group: "network", Subject: "other firewalls on the hosts", needs: []string{srcFirewall},
		Impact: "What another firewall drops, pgha cannot let in.",
		Remedy: "Open pgha's ports there, with the command that the finding names, or turn that firewall off and use pgha firewall apply --mode host.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, o := range f.Firewall.Others {
				if len(o.Blocks) > 0 {
					vs = append(vs,
						critical(fmt.Sprintf("%s keeps ports of pgha shut: %s", o.Name, formatPorts(o.Blocks)),
							cmp.Or(o.Advice, "open them there")).onNode())
				}
			}
			return combine(vs...)
		},
	},
	{
		ID: "clock-offset", Group: "network", Subject: "that the clocks agree", needs: []string{srcNetwork},
		Impact:  "With clocks apart no node can join, certificates are not valid yet or no longer, and logs cannot be put side by side. Failover does not depend on it.",
		Remedy:  "Have a time service keep the clock: apt install chrony, then chronyc makestep. systemd-timesyncd does too.",
		cluster: decideClocks,
	},
	{
		ID: "clock-sync", Group: "network", Subject: "that a time service keeps the clock", needs: []string{srcClock},
		Impact: "A clock that nobody keeps drifts by seconds a week.",
		Remedy: "apt install chrony, or systemctl enable --now systemd-timesyncd; then timedatectl shows whether it is synchronized. Some hypervisors keep the clock without telling the kernel.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Clock.Synchronised {
				return verdict{}
			}
			return note("the kernel knows of no time service that keeps the clock", "timedatectl").onNode()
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

func decideNetwork(o *Observation) verdict {
	failed := map[[2]string][]Probe{}
	for name, f := range o.Nodes {
		for _, r := range f.Reached {
			_, silent := o.NodeErrors[r.Member]
			_, up := probeOutcome(o, r.Member)
			if r.Error == "" || silent && (!up || r.What == serviceAPI || r.What == serviceEtcd) || isExpectedFailure(o, r) {
				continue
			}
			failed[[2]string{name, r.Member}] = append(failed[[2]string{name, r.Member}], r)
		}
	}
	var vs []verdict
	for _, pair := range slices.SortedFunc(maps.Keys(failed), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		var services []string
		var numbers []uint16
		for _, r := range failed[pair] {
			services = append(services, fmt.Sprintf("%s (%d)", r.What, r.Port))
			numbers = append(numbers, r.Port)
		}
		direction := ""
		if _, back := failed[[2]string{pair[1], pair[0]}]; !back && o.Nodes[pair[1]] != nil {
			direction = ", the other way it works"
		}
		vs = append(vs, critical(fmt.Sprintf("%s cannot reach %s: %s%s: %s",
			pair[0], pair[1], strings.Join(services, ", "), direction, failed[pair][0].Error),
			fmt.Sprintf("let TCP %s through from %s to %s: pgha firewall show, and whatever else filters between them",
				formatPorts(numbers), pair[0], pair[1])))
	}
	return combine(vs...)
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
		return warn("its heart cannot do its part: "+r.Contact.Problem, "pgha logs")
	}
	text, profile := r.Contact.Text("this host", r.Gate.Promise, f.At), cmp.Or(f.Pgha.Settings.Profile, "fast")
	switch {
	case text == "":
		return verdict{}
	case profile == "instant":
		return warn(text+": as the primary, it is replaced each time", "pgha config set profile=fast")
	}
	return note(text+": "+api.WouldFailOver, "keep the profile "+profile)
}

func decideLatency(_ *Observation, f *Facts) verdict {
	limit := gate.TimersFor(f.Pgha.Settings.Profile).TxnTimeout / 4
	var vs []verdict
	for _, r := range f.Reached {
		if r.Trip > limit {
			vs = append(vs, warn(fmt.Sprintf("%s is %s away there and back, too far for the timers of profile %s",
				r.Member, formatDuration(r.Trip), cmp.Or(f.Pgha.Settings.Profile, "fast")), "pgha config set profile=steady, or wide"))
		}
	}
	return combine(vs...)
}

func decideFirewall(s api.FirewallState) verdict {
	switch {
	case len(s.Problems) > 0:
		return warn(joinTruncated(s.Problems), "pgha firewall show")
	case !s.InSync:
		return warn("somebody has changed pgha's table; it is written again by itself", "pgha firewall show")
	case s.File == config.FirewallOff || s.Settings.Mode == config.FirewallOff:
		if len(s.Others) == 0 {
			return note("pgha's firewall is off, and no other was found: whoever reaches the host reaches its ports", "pgha firewall show")
		}
	}
	return verdict{}
}

// decideClocks compares each clock with the median of the offsets that one node measured, because there is no reference clock.
func decideClocks(o *Observation) verdict {
	var best *Facts
	count := func(f *Facts) int {
		n := 0
		for _, r := range f.Reached {
			if r.Clocked {
				n++
			}
		}
		return n
	}
	for _, f := range o.sortedFacts() {
		if best == nil || count(f) > count(best) {
			best = f
		}
	}
	if best == nil || count(best) == 0 {
		if !o.hasSource(srcNetwork) {
			return verdict{} // reported as an unread source
		}
		if len(o.Members) < 2 || len(o.NodeErrors) == len(o.Members)-1 {
			return verdict{} // no peer to compare with
		}
		return verdict{severity: Unknown, message: "no node could read another's clock", command: "timedatectl, on each"}
	}
	offsets := map[string]time.Duration{best.Node: 0}
	for _, r := range best.Reached {
		if r.Clocked {
			offsets[r.Member] = r.Offset
		}
	}
	sorted := slices.Sorted(maps.Values(offsets))
	median := sorted[len(sorted)/2]
	var vs []verdict
	for _, name := range slices.Sorted(maps.Keys(offsets)) {
		off := offsets[name] - median
		if off.Abs() < clockWarn {
			continue
		}
		direction := "ahead of"
		if off < 0 {
			direction = "behind"
		}
		others := "the others"
		if len(offsets) == 2 {
			others = "the other node"
		}
		v := warn(fmt.Sprintf("the clock of %s is %s %s %s", name, formatDuration(off.Abs()), direction, others),
			"on "+name+": chronyc makestep, or systemctl restart systemd-timesyncd")
		if off.Abs() >= clockCritical {
			v.severity = Critical
		}
		vs = append(vs, v)
	}
	return combine(vs...)
}
