package settings

import (
	"net/netip"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// signingSupport says whether the data nodes run versions that sign the settings. Version 0.4.0 and earlier do not.
type signingSupport int

const (
	allNodesSign        signingSupport = iota
	someNodeIsUnknown                  // a data node has not answered since this daemon started; all others sign
	someNodeDoesNotSign                // a data node has answered as an earlier version
)

// findSigningSupport judges the answers of the data nodes. stated has the address that each one gave for itself: none if it has not
// answered, and the zero address if its version does not sign.
func findSigningSupport(members []cluster.Member, stated map[string]netip.Addr) signingSupport {
	support := allNodesSign
	for _, member := range members {
		if member.Role != cluster.RoleData {
			continue
		}
		addr, hasAnswered := stated[member.Name]
		if !hasAnswered {
			support = someNodeIsUnknown
		} else if !addr.IsValid() {
			return someNodeDoesNotSign
		}
	}
	return support
}

// decideTrust returns this node's next trust. stated is as for [findSigningSupport]. isSettled means that the settings in etcd are
// signed and lack no parameter, so that ignoring unsigned values loses nothing.
//
// Nothing in etcd can end the enforcement of signatures, because a witness can write there. Only a data node can end it, by answering
// as an earlier version after a rollback.
func decideTrust(before config.Trust, members []cluster.Member, stated map[string]netip.Addr, isSettled bool) config.Trust {
	next := config.Trust{Addresses: trustedAddresses(before.Addresses, members, stated)}
	switch findSigningSupport(members, stated) {
	case allNodesSign:
		next.Enforced = before.Enforced || isSettled
	case someNodeIsUnknown:
		next.Enforced = before.Enforced
	case someNodeDoesNotSign:
		next.Enforced = false
	}
	return next
}

// trustedAddresses returns the address that each data node has stated, or its former one while it has not answered. It ignores the
// addresses in members, which come from etcd.
func trustedAddresses(former map[string]netip.Addr, members []cluster.Member, stated map[string]netip.Addr) map[string]netip.Addr {
	trusted := map[string]netip.Addr{}
	for _, member := range members {
		if member.Role != cluster.RoleData {
			continue
		}
		addr, hasAnswered := stated[member.Name]
		formerAddr, isKnown := former[member.Name]
		switch {
		case addr.IsValid():
			trusted[member.Name] = addr
		case !hasAnswered && isKnown:
			trusted[member.Name] = formerAddr
		}
	}
	return trusted
}
