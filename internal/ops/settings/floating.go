package settings

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/host/floatip"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// floatingTimeout is how long the primary may take to hold a new address. It covers one call of the hook.
const floatingTimeout = 40 * time.Second

type floatingCheck struct {
	Next    []netip.Addr `json:"next"`
	Current []netip.Addr `json:"current"`
}

type floatingDial struct {
	To netip.AddrPort `json:"to"`
}

var (
	checkFloatingTask = node.Task[floatingCheck, api.FloatingReport]{Name: "check-floating", Timeout: 10 * time.Second}
	dialFloatingTask  = node.Task[floatingDial, node.None]{Name: "dial-floating", Timeout: 20 * time.Second}
)

// registerFloatingTasks registers the checks of a new floating address.
func registerFloatingTasks(n *node.Node) {
	checkFloatingTask.Register(n, func(ctx context.Context, in floatingCheck) (api.FloatingReport, error) {
		b, err := floatip.Check(ctx, in.Next, in.Current, n.Config.Address, n.Paths.FloatingHook())
		return api.FloatingReport{Address: b.Addr}, err
	})
	dialFloatingTask.Register(n, func(ctx context.Context, in floatingDial) (none node.None, err error) {
		conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", in.To.String())
		if err != nil {
			return none, err
		}
		return none, conn.Close()
	})
}

// checkFloating refuses new floating addresses that cannot work, and records the address of each data node.
func (m *Manager) checkFloating(ctx context.Context, p *plan) error {
	added := slices.DeleteFunc(slices.Clone(p.next.Floating), func(a netip.Addr) bool { return slices.Contains(p.before.Floating, a) })
	if len(p.next.Floating)-len(added) < len(p.before.Floating) {
		p.Warnings = append(p.Warnings, "sessions through the removed floating address are disconnected")
	}
	if p.next.Pooler != "" && (len(added) > 0 || len(p.next.Floating) > 0 && p.before.Pooler == "") {
		p.Warnings = append(p.Warnings, "a switchover disconnects sessions through the floating address, even with the pooler")
	}
	if len(added) == 0 {
		return nil
	}
	members := m.n.World().Members
	if i := slices.IndexFunc(members, func(member cluster.Member) bool { return slices.Contains(added, member.Addr) }); i >= 0 {
		return fmt.Errorf("%s is the address of %s: choose a free address", members[i].Addr, members[i].Name)
	}
	results := checkFloatingTask.RunOnAll(ctx, m.n, floatingCheck{p.next.Floating, p.before.Floating})
	var err error
	p.floating, err = decideFloatingChecks(m.n.Config.Name, added, members, results)
	if err != nil {
		return err
	}
	for _, cert := range m.n.Report(ctx).Certs {
		if len(cert.Hosts) > 0 {
			p.Warnings = append(p.Warnings, "pgha cannot add the floating address to the installed server certificate: "+
				"clients must connect to "+strings.Join(cert.Hosts, " or ")+", so point DNS at the address")
		}
	}
	return cluster.CheckFloating(p.next.Floating, members, p.floating)
}

// decideFloatingChecks returns the address that each answering data node would hold. A node need not answer if all added addresses
// belong to other sites.
func decideFloatingChecks(
	self string, added []netip.Addr, members []cluster.Member, results map[string]node.Result[api.FloatingReport],
) (map[string]netip.Addr, error) {
	failure := func(m cluster.Member) error {
		return fmt.Errorf("check the floating address on %s: %w", m.Name, results[m.Name].Err)
	}
	chosen := map[string]netip.Addr{}
	sitesOf := map[netip.Addr][]string{}
	var silent []cluster.Member
	for _, m := range members {
		switch r, asked := results[m.Name]; {
		case !asked:
		case r.Err == nil:
			chosen[m.Name] = r.Value.Address
			sitesOf[r.Value.Address] = append(sitesOf[r.Value.Address], m.SiteName())
		case m.Name == self || isRefusal(r.Err):
			return nil, failure(m)
		default:
			silent = append(silent, m)
		}
	}
	for _, m := range silent {
		for _, a := range added {
			if len(sitesOf[a]) == 0 || slices.Contains(sitesOf[a], m.SiteName()) {
				return nil, failure(m)
			}
		}
	}
	return chosen, nil
}

// isRefusal reports whether a peer has run a task and answered with an error. A site that has missed a forced move may not know the
// caller.
func isRefusal(err error) bool {
	var answer *cluster.Error
	return errors.As(err, &answer) && answer.Code != cluster.CodeNoMember
}

// tryFloating waits until the primary has given up a removed address, which the next command may use again, and holds its new one.
// It then connects from the other data nodes of that network. Only a connection reveals a network that filters unknown addresses.
func (m *Manager) tryFloating(ctx context.Context, o *ops.Run, p *plan) error {
	var r api.Report
	var primary cluster.Member
	for start := time.Now(); ; {
		w := m.n.World()
		i := slices.IndexFunc(w.Members, func(member cluster.Member) bool { return member.Name == w.View.Leader })
		if i < 0 || slices.Equal(p.before.Floating, p.next.Floating) {
			return nil
		}
		primary = w.Members[i]
		r, _ = m.n.FetchReport(ctx, primary) // retried
		a, held := p.floating[primary.Name], r.Floating.Address
		failure := fmt.Sprintf("%s did not take %s", primary.Name, a)
		if r.Floating.Held && !slices.Contains(p.next.Floating, held) {
			failure = fmt.Sprintf("%s did not give up %s", primary.Name, held)
		} else if !a.IsValid() || slices.Contains(p.before.Floating, a) {
			return nil
		} else if r.Floating.Held && held == a {
			break
		}
		if time.Since(start) > floatingTimeout || !poll.Sleep(ctx, 300*time.Millisecond) {
			return errors.New(strings.Join(append([]string{failure}, r.Conditions.With(api.CodeFloatingAddress).Lines()...), ": "))
		}
	}
	o.Report("%s holds %s", primary.Name, r.Floating.Address)
	health := netip.AddrPortFrom(r.Floating.Address, primary.Ports.Health)
	for _, member := range m.n.World().Members {
		if r.Floating.Hook || member.Name == primary.Name || p.floating[member.Name] != r.Floating.Address {
			continue
		}
		if _, err := dialFloatingTask.RunOn(ctx, m.n, member, floatingDial{health}); err != nil {
			return fmt.Errorf("%s cannot reach the floating address (%w): allow it in the network's IP filter or port security, "+
				"or use a load balancer", member.Name, err)
		}
		o.Report("%s reaches the address; pgha db url prints the new connection strings", member.Name)
	}
	return nil
}
