package perimeter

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

// observation is what decide looks at: one node.
type observation struct {
	node      string
	file      string // the mode of its pgha.yml
	named     bool   // the change is of this node alone
	old, next cluster.Firewall
	was, will firewall.Policy // what the settings come to
	badRules  error           // of next
	members   []cluster.Member
	voters    []netip.Addr // whose etcd is connected to this node's
	sessions  []netip.Addr // peers of SSH sessions on this host
	served    []served     // what programs of this host serve to others
	session   string       // the SSH session in which the change is asked for, where that is on this host
	trial     *trial       // that waits for its confirmation
	at        bootMoment
	sshFound  bool // there is an sshd
	force     bool // the operator has another way in
}

// decide says what a node does with a change, and what its operator should
// know. It refuses what would cut the cluster, or the operator, off.
func decide(o observation) (action api.FirewallAction, notes []string, err error) {
	no := func(format string, args ...any) (api.FirewallAction, []string, error) {
		return api.FirewallNone, nil, cluster.Refusal(cluster.CodeBadRequest, "%s: %s", o.node, fmt.Sprintf(format, args...))
	}
	if o.trial != nil {
		return api.FirewallNone, nil, waitsAlready(o.trial, o.at)
	}
	if o.badRules != nil {
		return no("%v", o.badRules)
	}
	if o.file == config.FirewallOff {
		if o.named {
			return no("firewall.mode is off in its pgha.yml, which goes before the cluster's settings: take it out there and restart pgha")
		}
		return api.FirewallNone, []string{"firewall.mode is off in its pgha.yml: it follows when that is taken out"}, nil
	}
	if fsx.SameJSON(o.old, o.next) && fsx.SameJSON(o.was, o.will) {
		return api.FirewallNone, nil, nil
	}
	if err := o.will.Validate(); err != nil {
		return no("%s", api.OneLine(err.Error()))
	}
	if o.will.Mode == config.FirewallOff {
		return api.FirewallApply, []string{"without a firewall everybody who reaches ports 5432 and 5433 may try passwords"}, nil
	}
	for _, m := range o.members {
		if ok, why := admits(o.will, m.Addr, o.will.Ports.EtcdPeer); !ok {
			return no("%s, whose etcd must reach this node's, would be shut out: %s", m.Name, why)
		}
	}
	for _, a := range o.voters {
		if ok, why := admits(o.will, a, o.will.Ports.EtcdPeer); !ok {
			return no("an etcd member is connected from %s, which would be cut off (%s): that address is not the one that the node list has for a node: see pgha member list", a, why)
		}
	}
	if err := o.decideSSH(); err != nil {
		return api.FirewallNone, nil, err
	}
	if o.will.Mode == config.FirewallHost {
		notes = append(o.sshNotes(), o.shutNotes()...)
	}
	if config.OnlyOpens(o.old, o.next) {
		return api.FirewallApply, notes, nil
	}
	return api.FirewallTry, notes, nil
}

// decideSSH refuses what nobody, or not this operator, could log in after.
func (o observation) decideSSH() error {
	client, port, ok := sshClient(o.session)
	if !ok || o.force {
		return nil
	}
	if o.will.Mode == config.FirewallHost && !slices.Contains(o.will.SSH, port) {
		return cluster.Refusal(cluster.CodeConflict, "%s: your SSH session came in on port %d, and sshd is not known to listen there: it would be shut; allow it with --allow 'tcp/%d', or use --force if you have another way in", o.node, port, port)
	}
	if lasting := withoutLive(o.will); !client.IsLoopback() {
		if ok, why := admits(lasting, client, port); !ok {
			return cluster.Refusal(cluster.CodeConflict, "%s: you are logged in from %s, which SSH would not be let in from any more (%s): add it with --managers, or use --force if you have another way in", o.node, client, why)
		}
	}
	return nil
}

func withoutLive(p firewall.Policy) firewall.Policy {
	p.Live, p.LiveFor = nil, 0
	return p
}

// sshNotes tells what holds for SSH from now on.
func (o observation) sshNotes() []string {
	var notes []string
	if !o.sshFound {
		notes = append(notes, fmt.Sprintf("no sshd was found: port %s is left open for one", portsText(o.will.SSH)))
	}
	if len(o.will.Managers) == 0 {
		notes = append(notes, "SSH stays open to everybody: name your networks with --managers")
	}
	var out []string
	for _, a := range o.sessions {
		for _, port := range o.will.SSH {
			if ok, _ := admits(withoutLive(o.will), a, port); !ok && !slices.Contains(out, a.String()) {
				out = append(out, a.String())
			}
		}
	}
	if len(out) > 0 {
		notes = append(notes, fmt.Sprintf("somebody is logged in from %s, which SSH is not let in from any more: it stays open to them for %s", strings.Join(out, " and "), liveFor))
	}
	return notes
}

// shutShown is how many ports a note names.
const shutShown = 5

// shutNotes names what this host serves and nobody will reach any more. The trial does not
// show it: a tunnel that is up goes on, and is shut when it has been idle or the host boots.
func (o observation) shutNotes() []string {
	var shut []string
	for _, s := range o.served {
		if text := fmt.Sprintf("%s/%d", s.proto, s.port); opens(o.was, s) && !opens(o.will, s) && !slices.Contains(shut, text) {
			shut = append(shut, text)
		}
	}
	if len(shut) == 0 {
		return nil
	}
	text := strings.Join(shut[:min(len(shut), shutShown)], ", ")
	if more := len(shut) - shutShown; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return []string{fmt.Sprintf("somebody listens on %s, which will be shut: let in what others need, such as a VPN, with --allow '%s'", text, shut[0])}
}

// opens says whether a policy lets anybody at all come to a port. Those of pgha's are open to
// whom they concern.
func opens(p firewall.Policy, s served) bool {
	known := append(p.Ports.Numbers(), p.SSH...)
	if s.proto == firewall.ProtoUDP {
		known = []uint16{p.Ports.API, 68, 546} // contact, and answers of DHCP servers
	}
	if p.Mode == config.FirewallOff || slices.Contains(known, s.port) {
		return true
	}
	for _, e := range p.Extra {
		if e.Proto == s.proto && e.Ports.First <= s.port && s.port <= e.Ports.Last && (e.Action == firewall.ActionAllow || len(e.From) == 0) {
			return e.Action == firewall.ActionAllow
		}
	}
	return p.Mode == config.FirewallPorts
}

// admits says whether a policy lets a new TCP connection from an address to a port
// in, and if not, why.
func admits(p firewall.Policy, from netip.Addr, port uint16) (bool, string) {
	from = from.Unmap().WithZone("")
	ours := slices.Contains(p.Ports.Numbers(), port)
	switch {
	case p.Mode == config.FirewallOff, from.IsLoopback(), !ours && slices.Contains(p.SSH, port) && slices.Contains(p.Live, from):
		return true, ""
	case ours && slices.ContainsFunc(p.Members, func(m netip.Addr) bool { return m.Unmap() == from }):
		return true, ""
	}
	for _, e := range p.Extra {
		if e.Proto != firewall.ProtoTCP || port < e.Ports.First || port > e.Ports.Last {
			continue
		}
		if len(e.From) == 0 || holds(e.From, from) {
			return e.Action == firewall.ActionAllow, fmt.Sprintf("your rule %q", e)
		}
	}
	if !ours && p.Mode == config.FirewallPorts {
		return true, ""
	}
	if slices.Contains(p.SSH, port) {
		if len(p.Managers) == 0 || holds(p.Managers, from) {
			return true, ""
		}
		return false, "it is in none of the managers' networks " + strings.Join(config.Texts(p.Managers), ", ")
	}
	return false, "nothing lets it in"
}

func holds(networks []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(a) })
}

// confirmObservation is what decideConfirm looks at.
type confirmObservation struct {
	trial    *trial // nil: none waits
	returned string // how the last one ended
	at       bootMoment
	session  string // the SSH session in which it is asked for
	node     string // where
	force    bool
	// left says for how long each node that tries it still does; who is not in it
	// does not answer.
	left map[string]time.Duration
	same bool // the settings are still those that the trial was made for
}

// confirmTime is how long a trial must still go to be confirmed, so that no node
// returns before it has heard of it.
const confirmTime = 3 * time.Second

// decideConfirm says whether a trial may be made to last.
func decideConfirm(o confirmObservation) error {
	t := o.trial
	switch {
	case t == nil && o.returned != "":
		return cluster.Refusal(cluster.CodeConflict, "nothing waits for a confirmation: %s; apply it again", o.returned)
	case t == nil:
		return cluster.Refusal(cluster.CodeConflict, "nothing waits for a confirmation")
	case !o.same:
		return cluster.Refusal(cluster.CodeConflict, "the firewall's settings were changed meanwhile, so this change is not confirmed: it is taken back by itself; apply it again")
	case o.session != "" && !o.force && (t.SSH == o.session && t.By == o.node || slices.Contains(t.Logins, o.session)):
		return cluster.Refusal(cluster.CodeConflict, "this SSH session was open before the change, and it proves nothing: connections that are open stay open; log in again, from where you will need it, and confirm there (or --force)")
	}
	for _, name := range t.Nodes {
		left, answers := o.left[name]
		switch {
		case !answers && !o.force:
			return cluster.Refusal(cluster.CodeConflict, "%s has not answered since the change was applied: it is not confirmed and is taken back by itself (--force confirms it all the same)", name)
		case answers && left < confirmTime:
			return cluster.Refusal(cluster.CodeConflict, "%s is already back at the rules from before, or about to be: apply the change again, with a longer --confirm-within", name)
		}
	}
	return nil
}

// untried names the nodes on which a trial that is confirmed keeps SSH from somebody, and
// nobody has shown that he still gets in.
func untried(t *trial, states map[string]api.FirewallState) []api.FirewallVerdict {
	out := []api.FirewallVerdict{}
	for _, name := range t.Nodes {
		s := states[name]
		if !shutsSSH(t.Before.Of(name, s.File), t.Next.Of(name, s.File), s.SSH) || s.Trial != nil && s.Trial.LoggedIn {
			continue
		}
		out = append(out, api.FirewallVerdict{Node: name, Notes: []string{
			"nobody was seen to log in here by SSH since the change: do it now. If you are not let in, run on a data node: pgha firewall apply --managers any",
		}})
	}
	return out
}

// shutsSSH says whether a change can keep somebody from the ports of SSH.
func shutsSSH(old, next cluster.Firewall, ports []uint16) bool {
	for _, f := range []*cluster.Firewall{&old, &next} {
		if f.Mode == config.FirewallHost && len(f.Managers) == 0 {
			f.Mode = config.FirewallPorts // to SSH it is the same
		}
		f.Rules = slices.DeleteFunc(slices.Clone(f.Rules), func(text string) bool {
			e, err := firewall.ParseExtra(text)
			return err != nil || e.Proto != firewall.ProtoTCP ||
				!slices.ContainsFunc(ports, func(p uint16) bool { return e.Ports.First <= p && p <= e.Ports.Last })
		})
	}
	return !config.OnlyOpens(old, next)
}

// portsText writes ports as "22" or "22, 2222".
func portsText(ports []uint16) string {
	var out []string
	for _, p := range ports {
		out = append(out, strconv.Itoa(int(p)))
	}
	return strings.Join(out, ", ")
}
