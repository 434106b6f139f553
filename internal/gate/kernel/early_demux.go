package kernel

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// A client may use one source port for two destinations that both lead to PostgreSQL. The kernel then gives the second connection
// another source port, at the end of the input hook. But it looks for a packet's socket before that hook ("early demux"), and finds the
// first connection's. Linux 6.12 discards that result. Linux 6.1 keeps it, and the second connection hangs.
//
// These rules make the early lookup find nothing, so that TCP looks again with the final ports. Unlike net.ipv4.tcp_early_demux=0, they
// leave the host's other traffic alone.

const (
	// hiddenPort belongs to no socket, so a packet that misses restorePortRule is not delivered.
	hiddenPort = 0

	// Far outside the usual priorities, so that the gate and other firewalls see the real port.
	hidePortPriority    nftables.ChainPriority = 1 << 30
	restorePortPriority nftables.ChainPriority = -hidePortPriority
)

// keepsEarlySocket reports whether a release of Linux may keep the result of the early lookup. An unknown release may.
func keepsEarlySocket(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err != nil || major < 6 || (major == 6 && minor < 12)
}

func linuxRelease() string {
	var name unix.Utsname
	_ = unix.Uname(&name) // the release then stays empty
	return unix.ByteSliceToString(name.Release[:])
}

// addEarlyDemuxChains adds the rules to a table, if the kernel needs them. bypassTable and natHolderTable both have them,
// because a session can outlive either table.
func (k *Kernel) addEarlyDemuxChains(nft *nftables.Conn, table *nftables.Table, b BypassLayout) {
	if !k.hidesPort {
		return
	}
	add := func(name string, hook *nftables.ChainHook, priority nftables.ChainPriority, exprs []expr.Any) {
		c := nft.AddChain(&nftables.Chain{Table: table, Name: name, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: &priority})
		nft.AddRule(&nftables.Rule{Table: table, Chain: c, Exprs: exprs})
	}
	add("hide_port", nftables.ChainHookPrerouting, hidePortPriority, b.hidePortRule(k.port))
	add("restore_port", nftables.ChainHookInput, restorePortPriority, b.restorePortRule(k.port))
}

// hidePortRule replaces the destination port with hiddenPort before the early lookup. It applies if the kernel has changed the
// connection's source port, or has yet to decide. Other sessions keep early demux, which saves a route lookup for each packet.
func (b BypassLayout) hidePortRule(port uint16) []expr.Any {
	mayClash := compareStatus(ctStatusConfirmed|ctStatusSNAT, expr.CmpOpNeq, ctStatusConfirmed)
	return slices.Concat(mayClash, b.replacePort(port, port, hiddenPort))
}

// restorePortRule undoes hidePortRule after the early lookup.
func (b BypassLayout) restorePortRule(port uint16) []expr.Any {
	return b.replacePort(port, hiddenPort, port)
}

// replacePort changes the destination port in the requests to PostgreSQL on serverPort. That includes untranslated connections, because
// they can clash with a translated one.
func (b BypassLayout) replacePort(serverPort, from, to uint16) []expr.Any {
	hasPort := append(tcpPort(offsetDest), equals(binaryutil.BigEndian.PutUint16(from)...))
	return rule(slices.Concat(hasPort, b.anyAddress(), b.isTracked(ctOriginal, serverPort)),
		immediate(1, binaryutil.BigEndian.PutUint16(to)), writePort(offsetDest))
}
