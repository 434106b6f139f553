package kernel

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/nftwatch"
)

const (
	// WithholdTimeout ends a [Kernel.Withhold] that is not repeated. It is longer than any lease, so the gate of a
	// stopped daemon closes first.
	WithholdTimeout = time.Minute

	tcpPSH = 0x08
	// elementsPerMessage keeps a list of ports below netlink's 64 KiB per attribute.
	elementsPerMessage = 1000
)

var withholdTable = &nftables.Table{Name: "pgha_withhold", Family: nftables.TableFamilyINet}

// Withhold delays the server's replies to these clients, starting with the first packet of at least minLength bytes.
// The replies stay in the socket, and keepalives pass. Each call replaces the previous list; an empty list releases all replies.
func (k *Kernel) Withhold(ctx context.Context, clients []netip.AddrPort, minLength uint32) error {
	ports := map[netip.Addr][]nftables.SetElement{}
	for _, c := range clients {
		ports[c.Addr()] = append(ports[c.Addr()], portElement(c.Port(), 0)...)
	}
	err := k.transaction(ctx, func(l *nftConn) error {
		l.deleteWithhold()
		if len(ports) == 0 {
			return l.nft.Flush()
		}
		l.nft.AddTable(withholdTable)
		output := chain{name: chainOutput, hook: nftables.ChainHookOutput}
		for addr, elements := range ports { // few: clients come through the data nodes' HAProxy
			set := &nftables.Set{
				Table: withholdTable, Name: fmt.Sprint("ports", len(output.rules)), KeyType: nftables.TypeInetService,
				HasTimeout: true, Timeout: WithholdTimeout,
			}
			if err := l.nft.AddSet(set, nil); err != nil {
				return err
			}
			for chunk := range slices.Chunk(elements, elementsPerMessage) {
				if err := l.nft.SetAddElements(set, chunk); err != nil {
					return err
				}
			}
			match := slices.Concat(isPort(offsetSource, k.port), inSet(offsetDest, set.Name), isDestination(addr), endsMessage(minLength))
			output.rules = append(output.rules, rule(match, &expr.Verdict{Kind: expr.VerdictDrop}))
		}
		l.addChains(withholdTable, []chain{output})
		return l.nft.Flush()
	})
	if err != nil {
		return fmt.Errorf("withhold replies: %w", err)
	}
	return nil
}

func (n *nftConn) deleteWithhold() {
	n.nft.AddTable(withholdTable)
	n.nft.DelTable(withholdTable)
}

func isDestination(addr netip.Addr) []expr.Any {
	family, offset := byte(unix.NFPROTO_IPV6), uint32(24)
	if addr.Is4() {
		family, offset = unix.NFPROTO_IPV4, 16
	}
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{family}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: uint32(addr.BitLen() / 8)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: addr.AsSlice()},
	}
}

// endsMessage matches the last packet of a write to the socket, if that packet has at least minLength bytes with its headers.
func endsMessage(minLength uint32) []expr.Any {
	return append(hasFlag(tcpPSH),
		&expr.Meta{Key: expr.MetaKeyLEN, Register: 1},
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 4, Size: 4},
		&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: binaryutil.BigEndian.PutUint32(minLength)})
}

// Disconnect resets the connections of these clients and discards their unsent replies.
func (k *Kernel) Disconnect(clients map[netip.AddrPort]bool) error {
	err := k.forEachSession(sessionStates, func(conn *netlink.Conn, family byte, id []byte) error {
		if !clients[remoteAddr(family, id)] {
			return nil
		}
		return destroySocket(conn, family, sessionStates, id, new(int))
	})
	if err != nil {
		return fmt.Errorf("disconnect clients of port %d: %w", k.port, nftwatch.Explain(err))
	}
	return nil
}
