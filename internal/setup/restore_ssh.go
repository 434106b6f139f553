package setup

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"pgha/internal/model/config"
)

// allowSSHClient adds the client of the current SSH session to the networks from which the firewall accepts SSH. The saved networks
// may belong to a lost site, and would lock the operator out. session has the format of SSH_CONNECTION, and is empty on a console.
func (r *restoreRun) allowSSHClient(cfg config.File, session string) (note string, err error) {
	s := r.saved.Settings
	if r.Clone {
		s.Nodes = nil // a clone does not inherit per-node settings
	}
	firewall := config.FirewallsOf(s).ForNode(cfg.Name, cfg.Firewall.Mode)
	if firewall.Mode != config.FirewallHost || len(firewall.Managers) == 0 {
		return "", nil
	}
	client, _, _ := strings.Cut(session, " ")
	from, err := netip.ParseAddr(client)
	if err != nil {
		return fmt.Sprintf("SSH is allowed only from %s: to connect from elsewhere, run pgha config set %s+=NETWORK",
			joinPrefixes(firewall.Managers), config.KeyFirewallManagers), nil
	}
	from = from.Unmap().WithZone("")
	if from.IsLoopback() || slices.ContainsFunc(firewall.Managers, func(n netip.Prefix) bool { return n.Contains(from) }) {
		return "", nil
	}
	node := ""
	if len(s.Nodes[cfg.Name].Firewall.Managers) > 0 {
		node = cfg.Name // the lost node with this name overrode the cluster's list
	}
	r.saved.Settings, err = config.Apply(r.saved.Settings, node,
		[]config.Change{{Key: config.KeyFirewallManagers, Value: from.String(), Op: config.ChangeAdd}})
	return fmt.Sprintf("SSH is allowed only from %s, and you are logged in from %s: adding that address to %s",
		joinPrefixes(firewall.Managers), from, config.KeyFirewallManagers), err
}

func joinPrefixes(all []netip.Prefix) string {
	var out []string
	for _, n := range all {
		out = append(out, n.String())
	}
	return strings.Join(out, ", ")
}
