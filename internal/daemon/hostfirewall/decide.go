package hostfirewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// observation is the input of decideChange for one node.
type observation struct {
	node                 string
	fileMode             string // firewall.mode in pgha.yml
	targeted             bool   // the change is for this node only
	old, next            cluster.Firewall
	oldPolicy, newPolicy firewall.Policy // derived from old and next
	rulesErr             error           // invalid rules in next
	members              []cluster.Member
	etcdPeers            []netip.Addr // connected to the local etcd member
	sshPeers             []netip.Addr // clients of SSH sessions on this host
	listening            []listeningPort
	session              string // the operator's SSH session, if it is on this host
	trial                *trial // awaiting confirmation, or nil
	at                   bootTime
	sshFound             bool // there is an sshd
	force                bool // the operator has another way in
}

// decideChange returns how a node applies a change, and notes for the operator. It refuses a change that would cut off the
// cluster or the operator.
func decideChange(o observation) (action api.FirewallAction, notes []string, err error) {
	refuse := func(format string, args ...any) (api.FirewallAction, []string, error) {
		return api.FirewallNone, nil, cluster.Errorf(cluster.CodeBadRequest, "%s: %s", o.node, fmt.Sprintf(format, args...))
	}
	if o.trial != nil {
		return api.FirewallNone, nil, trialPendingError(o.trial, o.at)
	}
	if o.rulesErr != nil {
		return refuse("%v", o.rulesErr)
	}
	if o.fileMode == config.FirewallOff {
		if o.targeted {
			return refuse("firewall.mode is off in its pgha.yml, which overrides the cluster's settings: " +
				"remove that line and restart pgha")
		}
		return api.FirewallNone, []string{"firewall.mode is off in its pgha.yml: the change applies once that line is removed"}, nil
	}
	if fsx.SameJSON(o.old, o.next) && fsx.SameJSON(o.oldPolicy, o.newPolicy) {
		return api.FirewallNone, nil, nil
	}
	if err := o.newPolicy.Validate(); err != nil {
		return refuse("%s", api.OneLine(err.Error()))
	}
	if o.newPolicy.Mode == config.FirewallOff {
		notes = []string{"without a firewall, any host that reaches ports 5432 and 5433 can try passwords"}
		if o.oldPolicy.Mark {
			notes = append(notes, "if ufw is enabled, it will block new connections from nodes and clients unless your own ufw rules allow them: "+
				"after the change, pgha firewall show lists the missing rules")
		}
		return api.FirewallApply, notes, nil
	}
	for _, m := range o.members {
		if ok, reason := allowsTCP(o.newPolicy, m.Addr, o.newPolicy.Ports.EtcdPeer); !ok {
			return refuse("%s, whose etcd must reach this node's, would be blocked: %s", m.Name, reason)
		}
	}
	for _, a := range o.etcdPeers {
		if ok, reason := allowsTCP(o.newPolicy, a, o.newPolicy.Ports.EtcdPeer); !ok {
			return refuse("an etcd member is connected from %s, which would be blocked (%s), because no member has that address: "+
				"see pgha member list", a, reason)
		}
	}
	if err := o.decideSSH(); err != nil {
		return api.FirewallNone, nil, err
	}
	if o.newPolicy.Mode == config.FirewallHost {
		notes = append(o.sshNotes(), o.blockedPortNotes()...)
	}
	if config.IsLockoutSafe(o.old, o.next) {
		return api.FirewallApply, notes, nil
	}
	return api.FirewallTry, notes, nil
}

// decideSSH refuses a change that would block the operator's SSH port or address.
func (o observation) decideSSH() error {
	client, port, ok := parseSSHConnection(o.session)
	if !ok || o.force {
		return nil
	}
	if o.newPolicy.Mode == config.FirewallHost && !slices.Contains(o.newPolicy.SSH, port) {
		return cluster.Errorf(cluster.CodeConflict, "%s: your SSH session came in on port %d, "+
			"which would be blocked because sshd is not known to listen there: allow it with --allow 'tcp/%d', "+
			"or use --force if you have another way in",
			o.node, port, port)
	}
	if permanent := withoutSSHGrace(o.newPolicy); !client.IsLoopback() {
		if ok, reason := allowsTCP(permanent, client, port); !ok {
			return cluster.Errorf(cluster.CodeConflict, "%s: you are logged in from %s, which would lose SSH access (%s): "+
				"add it with --managers, or use --force if you have another way in",
				o.node, client, reason)
		}
	}
	return nil
}

func withoutSSHGrace(p firewall.Policy) firewall.Policy {
	p.Live, p.LiveFor = nil, 0
	return p
}

// sshNotes describes SSH access after the change.
func (o observation) sshNotes() []string {
	var notes []string
	if !o.sshFound {
		notes = append(notes, fmt.Sprintf("no sshd was found: port %s is left open for one", formatPorts(o.newPolicy.SSH)))
	}
	if len(o.newPolicy.Managers) == 0 {
		notes = append(notes, "SSH stays open to all addresses: name your networks with --managers")
	}
	var out []string
	for _, a := range o.sshPeers {
		for _, port := range o.newPolicy.SSH {
			if ok, _ := allowsTCP(withoutSSHGrace(o.newPolicy), a, port); !ok && !slices.Contains(out, a.String()) {
				out = append(out, a.String())
			}
		}
	}
	if len(out) > 0 {
		notes = append(notes, fmt.Sprintf("a user is logged in from %s, which loses SSH access after %s",
			strings.Join(out, " and "), sshGracePeriod))
	}
	return notes
}

const maxListedPorts = 5

// blockedPortNotes lists the listening ports that the change blocks. A trial does not reveal them: an established tunnel keeps
// working until it goes idle or the host reboots.
func (o observation) blockedPortNotes() []string {
	var blocked []string
	for _, s := range o.listening {
		if text := fmt.Sprintf("%s/%d", s.proto, s.port); isPortOpen(o.oldPolicy, s) &&
			!isPortOpen(o.newPolicy, s) && !slices.Contains(blocked, text) {
			blocked = append(blocked, text)
		}
	}
	if len(blocked) == 0 {
		return nil
	}
	text := strings.Join(blocked[:min(len(blocked), maxListedPorts)], ", ")
	if more := len(blocked) - maxListedPorts; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return []string{fmt.Sprintf("a service listens on %s, which will be blocked: open the ports that you need, such as a VPN's, "+
		"with --allow '%s'", text, blocked[0])}
}

// isPortOpen reports whether p allows any source to reach a port. pgha's own ports are always open to their users.
func isPortOpen(p firewall.Policy, s listeningPort) bool {
	known := append(p.Ports.Numbers(), p.SSH...)
	if s.proto == firewall.ProtoUDP {
		known = []uint16{p.Ports.API, 68, 546} // heartbeats and DHCP replies
	}
	if p.Mode == config.FirewallOff || slices.Contains(known, s.port) {
		return true
	}
	for _, e := range p.Extra {
		if e.Proto == s.proto && e.Ports.First <= s.port && s.port <= e.Ports.Last &&
			(e.Action == firewall.ActionAllow || len(e.From) == 0) {
			return e.Action == firewall.ActionAllow
		}
	}
	return p.Mode == config.FirewallPorts
}

// allowsTCP reports whether p allows a new TCP connection from an address to a port, and if not, why.
func allowsTCP(p firewall.Policy, from netip.Addr, port uint16) (bool, string) {
	from = from.Unmap().WithZone("")
	isPghaPort := slices.Contains(p.Ports.Numbers(), port)
	switch {
	case p.Mode == config.FirewallOff, from.IsLoopback(), !isPghaPort && slices.Contains(p.SSH, port) && slices.Contains(p.Live, from):
		return true, ""
	case isPghaPort && slices.ContainsFunc(p.Members, func(m netip.Addr) bool { return m.Unmap() == from }):
		return true, ""
	}
	for _, e := range p.Extra {
		if e.Proto != firewall.ProtoTCP || port < e.Ports.First || port > e.Ports.Last {
			continue
		}
		if len(e.From) == 0 || containsAddr(e.From, from) {
			return e.Action == firewall.ActionAllow, fmt.Sprintf("your rule %q", e)
		}
	}
	if !isPghaPort && p.Mode == config.FirewallPorts {
		return true, ""
	}
	if slices.Contains(p.SSH, port) {
		if len(p.Managers) == 0 || containsAddr(p.Managers, from) {
			return true, ""
		}
		return false, "it is in none of the managers' networks " + strings.Join(config.Strings(p.Managers), ", ")
	}
	return false, "no rule allows it"
}

func containsAddr(networks []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(a) })
}

// confirmObservation is the input of decideConfirm.
type confirmObservation struct {
	trial        *trial // nil if none is pending
	lastRollback string // how the last trial ended
	at           bootTime
	session      string // the SSH session of the confirmation
	node         string // the node that received it
	force        bool
	// remaining is each node's time until rollback. Unreachable nodes are absent.
	remaining         map[string]time.Duration
	settingsUnchanged bool // since the trial started
}

// minTimeToConfirm is the time that a trial must have left, so that no node rolls back before it learns of the confirmation.
const minTimeToConfirm = 3 * time.Second

// decideConfirm returns an error if the trial must not be confirmed.
func decideConfirm(o confirmObservation) error {
	t := o.trial
	switch {
	case t == nil && o.lastRollback != "":
		return cluster.Errorf(cluster.CodeConflict, "nothing waits for a confirmation: %s; apply it again", o.lastRollback)
	case t == nil:
		return cluster.Errorf(cluster.CodeConflict, "nothing waits for a confirmation")
	case !o.settingsUnchanged:
		return cluster.Errorf(cluster.CodeConflict, "the firewall's settings were changed meanwhile, "+
			"so this change is not confirmed and is rolled back automatically; apply it again")
	case o.session != "" && !o.force && (t.SSH == o.session && t.By == o.node || slices.Contains(t.Logins, o.session)):
		return cluster.Errorf(cluster.CodeConflict, "this SSH session was open before the change, and it proves nothing: connections that are open stay open; log in again, from where you will need it, and confirm there (or --force)")
	}
	for _, name := range t.Nodes {
		remaining, reachable := o.remaining[name]
		switch {
		case !reachable && !o.force:
			return cluster.Errorf(cluster.CodeConflict,
				"%s has not answered since the change was applied: "+
					"the change is not confirmed and is rolled back automatically (--force confirms it anyway)", name)
		case reachable && remaining < minTimeToConfirm:
			return cluster.Errorf(cluster.CodeConflict,
				"%s has already rolled back, or is about to: apply the change again, with a longer --confirm-within", name)
		}
	}
	return nil
}

// unverifiedSSHNodes returns a warning for each node on which the trial restricts SSH and no new login has been seen.
func unverifiedSSHNodes(t *trial, states map[string]api.FirewallState) []api.FirewallVerdict {
	out := []api.FirewallVerdict{}
	for _, name := range t.Nodes {
		s := states[name]
		if !restrictsSSH(t.Before.ForNode(name, s.File), t.Next.ForNode(name, s.File), s.SSH) || s.Trial != nil && s.Trial.LoggedIn {
			continue
		}
		out = append(out, api.FirewallVerdict{Node: name, Notes: []string{
			"no SSH login was seen here since the change: log in now. If that fails, run on a data node: " +
				"pgha firewall apply --managers any",
		}})
	}
	return out
}

// restrictsSSH reports whether a change can block any source from the SSH ports.
func restrictsSSH(old, next cluster.Firewall, ports []uint16) bool {
	for _, f := range []*cluster.Firewall{&old, &next} {
		if f.Mode == config.FirewallHost && len(f.Managers) == 0 {
			f.Mode = config.FirewallPorts // equivalent for SSH
		}
		f.Rules = slices.DeleteFunc(slices.Clone(f.Rules), func(text string) bool {
			e, err := firewall.ParseCustomRule(text)
			return err != nil || e.Proto != firewall.ProtoTCP ||
				!slices.ContainsFunc(ports, func(p uint16) bool { return e.Ports.First <= p && p <= e.Ports.Last })
		})
	}
	return !config.IsLockoutSafe(old, next)
}

// formatPorts formats ports as "22" or "22, 2222".
func formatPorts(ports []uint16) string {
	var out []string
	for _, p := range ports {
		out = append(out, strconv.Itoa(int(p)))
	}
	return strings.Join(out, ", ")
}
