package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/base/netpath"
)

func decideNetwork(o *Observation) verdict {
	var vs []verdict
	for _, f := range o.sortedFacts() {
		for _, m := range o.Members {
			vs = append(vs, decidePath(o, f.Node, m.Name))
		}
	}
	return combine(vs...)
}

// decidePath names the fault of the path from one member to another.
func decidePath(o *Observation, from, to string) verdict {
	if o.pathState(from, to) == netpath.DropsLarge {
		return critical(fmt.Sprintf("from %s to %s, %s", from, to, api.LargePacketsLost),
			"lower the MTU of both hosts to that of the path between them: pgha help mtu")
	}
	failed := failedProbes(o, from, to)
	if len(failed) == 0 {
		return verdict{}
	}
	var services []string
	var ports []uint16
	for _, r := range failed {
		services = append(services, fmt.Sprintf("%s (%d)", r.What, r.Port))
		ports = append(ports, r.Port)
	}
	found := fmt.Sprintf("%s cannot reach %s: %s", from, to, strings.Join(services, ", "))
	if faults := o.Nodes[from].Pgha.Report.ActiveConditions().With(api.CodeSourceAddress); len(faults) > 0 {
		repair := cmp.Or(faults[0].Command, "correct the source address: pgha help source-addresses")
		return critical(found+": "+faults[0].Message, "on "+from+", "+repair)
	}
	target := o.Nodes[to]
	if target != nil && slices.ContainsFunc(failed, func(r Probe) bool { return slices.Contains(target.Dropping, r.What) }) {
		// The counters have no addresses, so a stranger at the same port looks the same.
		return critical(found+": pgha's firewall there drops packets, probably these, for a wrong source address",
			fmt.Sprintf("exempt the traffic from %s to %s from NAT, or else open TCP %s: pgha help unreachable-node", from, to, formatPorts(ports)))
	}
	if o.pathState(from, to) == netpath.Open && slices.ContainsFunc(failed, Probe.isToAPI) {
		return critical(found+": packets arrive, but requests fail: "+failed[0].Error, "check the way back, on "+to+": pgha doctor")
	}
	remedy := fmt.Sprintf("let TCP %s through from %s to %s: check pgha firewall show and any other firewall between them",
		formatPorts(ports), from, to)
	if target == nil {
		remedy += "; to rule out NAT, run on " + to + ": pgha doctor"
	} else if len(failedProbes(o, to, from)) == 0 {
		found += ", although the reverse direction works"
	}
	return critical(found+": "+failed[0].Error, remedy)
}

// failedProbes returns the failures on a path that no other finding explains.
func failedProbes(o *Observation, from, to string) (failed []Probe) {
	if _, locked := lockedOut(o, to); locked || o.Nodes[from] == nil || o.pathState(to, from) == netpath.DropsLarge {
		return nil
	}
	_, silent := o.NodeErrors[to]
	_, hostUp := probeOutcome(o, to)
	s, _ := o.memberStatus(to)
	cutOff := !s.Reachable && isDaemonRunning(o, to)
	for _, r := range o.Nodes[from].Reached {
		switch {
		case r.Member != to, r.Error == "", isExpectedFailure(o, r):
		case silent && !cutOff && (!hostUp || r.isToDaemon()): // it is stopped or busy
		case silent && r.Refused && r.isToDaemon() && s.PathFault == "": // it may be starting
		case len(suspectClocks(o)) > 0 && isTLSFailure(r): // the port is open
		default:
			failed = append(failed, r)
		}
	}
	return failed
}

// isDaemonRunning reports whether any node has evidence that the member's daemon works.
func isDaemonRunning(o *Observation, name string) bool {
	for _, f := range o.Nodes {
		answered := slices.ContainsFunc(f.Reached, func(r Probe) bool { return r.Member == name && r.isToDaemon() && r.Error == "" })
		if answered || f.Paths[name] == netpath.DropsLarge {
			return true
		}
	}
	s, _ := o.memberStatus(name)
	return s.PathFault != ""
}

// decideCutOff explains why a member whose daemon runs has sent no facts. Its result is zero if the path is not the cause.
func decideCutOff(o *Observation, m api.MemberStatus) verdict {
	if o.pathState(o.LocalNode, m.Name) == netpath.DropsLarge || slices.ContainsFunc(failedProbes(o, o.LocalNode, m.Name), Probe.isToAPI) {
		v := decidePath(o, o.LocalNode, m.Name)
		v.message = "pgha runs on " + m.Name + ", but " + v.message
		return v
	}
	if m.PathFault != "" { // this node was not examined
		return critical(m.DescribePathFault(o.LocalNode), "check all nodes: pgha doctor")
	}
	return verdict{}
}

// pathState returns "" if the path was not probed.
func (o *Observation) pathState(from, to string) netpath.State {
	if f := o.Nodes[from]; f != nil {
		return f.Paths[to]
	}
	return ""
}

func (p Probe) isToAPI() bool    { return p.What == serviceAPI }
func (p Probe) isToDaemon() bool { return p.isToAPI() || p.What == serviceEtcd }
