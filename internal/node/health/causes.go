package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/host/floatip"
	"pgha/internal/node/advice"
)

// startSymptoms follow from a program that is damaged or whose port is taken. Their remedies would not help.
var startSymptoms = []api.Code{
	api.CodePostgresStopped, api.CodeProcessFailing, api.CodeEtcd, api.CodePatroniUnfit, api.CodePatroniConfiguration,
	api.CodeHAProxyConfiguration, api.CodeHAProxyRouting,
}

// closedDataSymptoms follow from a data directory that PostgreSQL's user cannot read. Each has a remedy of its own.
var closedDataSymptoms = []api.Code{api.CodePostgresStopped, api.CodeProcessFailing, api.CodeDataDirectory}

// putCausesFirst returns the verdict's lines. They begin with the causes among the next steps, and omit the symptoms of those.
func putCausesFirst(o observation, v verdict) (lines []string) {
	var symptoms []string
	for _, c := range advice.Causes(o.facts()) {
		if !slices.Contains(v.next.Lines(), c.String()) {
			continue
		}
		lines = append(lines, c.String())
		switch {
		case c.Code == api.CodePortTaken, c.Code == api.CodeProcessStart, c.Code == api.CodePatroniUnfit:
			symptoms = append(symptoms, v.conditions.On(c.Node).With(startSymptoms...).Lines()...)
		case c.Code == api.CodeStartBlocked:
			symptoms = append(symptoms, v.conditions.On(c.Node).With(closedDataSymptoms...).Lines()...)
		case c.Node == o.self && (advice.BlocksMembers(c) || c.Code == api.CodeAddressLost):
			symptoms = append(symptoms, v.conditions.On(c.Node).With(api.CodeEtcd, api.CodeQuorumWait, api.CodeClusterState).Lines()...)
		}
	}
	for _, unfit := range v.conditions.With(api.CodePatroniUnfit) {
		for _, exit := range v.conditions.On(unfit.Node).With(api.CodeProcessFailing) {
			if exit.Subject == "patroni" && slices.Contains(v.todo, unfit.String()) { // both quote the same error
				symptoms = append(symptoms, exit.String())
			}
		}
	}
	for _, line := range v.todo {
		if !slices.Contains(lines, line) && !slices.Contains(symptoms, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// addAddressCommand returns the command that adds an address to the interface of its network, or "" if the host has left that network
// or another host has the address. This host may be a copy of the node, which must not run twice.
func addAddressCommand(ctx context.Context, own netip.Addr) string {
	interfaces, _ := net.Interfaces() // without them, there is no command
	for _, i := range interfaces {
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Contains(own) && isUnused(ctx, own, i.Index) {
				return fmt.Sprintf("ip address add %s dev %s", netip.PrefixFrom(own, p.Bits()), remedy.Quote(i.Name))
			}
		}
	}
	return ""
}

// isUnused reports whether no host on a link answers for an address. The wait is short, because it delays the status.
func isUnused(ctx context.Context, address netip.Addr, link int) bool {
	limited, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	owner, err := floatip.Binding{Addr: address, Link: link}.Resolve(limited)
	return owner == "" && errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil
}
