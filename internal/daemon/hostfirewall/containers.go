package hostfirewall

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"pgha/api"
)

// Masquerading gives a container its host's address towards the other nodes, which admit it. Its own host sees the container's address.
// So a container outside the clients' networks works until its own host has the floating address or is the last data node.

// containerNetwork is the network of a bridge that connects only containers or virtual machines.
type containerNetwork struct {
	bridge string
	prefix netip.Prefix
}

// watchContainers scans the bridges whenever an interface changes, so that a check right after a deployment sees its containers.
func (f *Firewall) watchContainers(ctx context.Context) error {
	if !f.hasTable() {
		return nil
	}
	for ctx.Err() == nil {
		changes := make(chan netlink.LinkUpdate)
		// Each subscription is short, because a changed address and a failed scan cause no event.
		period, cancel := context.WithTimeout(ctx, hostScanInterval)
		err := netlink.LinkSubscribe(changes, period.Done())
		f.scanContainers()
		if err == nil {
			for range changes {
				f.scanContainers()
			}
		}
		<-period.Done()
		cancel()
	}
	return nil
}

func (f *Firewall) scanContainers() {
	found, err := findContainerNetworks(f.n.Config.Address)
	if err != nil {
		f.n.Log.Debug("cannot look for containers", "err", err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.containers = found
}

// findContainerNetworks lists the networks in the family of the node's address, except for the node's own.
func findContainerNetworks(own netip.Addr) (found []containerNetwork, err error) {
	links, err := netlink.LinkList()
	if err != nil {
		return nil, fmt.Errorf("list interfaces: %w", err)
	}
	for _, link := range links {
		if !isContainerBridge(link, links) {
			continue
		}
		addrs, err := netlink.AddrList(link, netlink.FAMILY_ALL)
		if err != nil {
			return nil, fmt.Errorf("list addresses: %w", err)
		}
		for _, a := range addrs {
			prefix, _ := netip.ParsePrefix(a.IPNet.String()) // an invalid address is not global
			if prefix.Addr().IsGlobalUnicast() && prefix.Addr().Is4() == own.Is4() && !prefix.Contains(own) {
				found = append(found, containerNetwork{link.Attrs().Name, prefix.Masked()})
			}
		}
	}
	return found, nil
}

// isContainerBridge rejects an unused bridge, and one that leads to other hosts.
func isContainerBridge(link netlink.Link, all []netlink.Link) bool {
	if link.Type() != "bridge" {
		return false
	}
	ports := slices.DeleteFunc(slices.Clone(all), func(l netlink.Link) bool { return l.Attrs().MasterIndex != link.Attrs().Index })
	isUplink := func(l netlink.Link) bool { return l.Type() != "veth" && l.Type() != "tuntap" }
	return len(ports) > 0 && !slices.ContainsFunc(ports, isUplink)
}

// containerConditions names the networks about which the operator has not decided. They are notes, because many containers need no
// database.
func (f *Firewall) containerConditions() (out api.Conditions) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.containers {
		if f.applied == nil || f.applied.NamesClients(c.prefix) {
			continue
		}
		message := fmt.Sprintf("containers in %s (%s) cannot reach the database through their own host, "+
			"so a switchover or failover can lock them out", c.prefix, c.bridge)
		remedy := fmt.Sprintf("if they use it: pgha config set clients+=%s", c.prefix)
		out = append(out, api.CodeContainerNetwork.New(message, remedy).About(c.prefix.String()))
	}
	return out
}
