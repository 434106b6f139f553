package kernel

import (
	"context"
	"encoding/binary"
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
	// elementsPerMessage keeps a list of clients below netlink's 64 KiB per attribute.
	elementsPerMessage = 1000
)

var withholdTable = &nftables.Table{Name: "pgha_withhold", Family: nftables.TableFamilyINet}

// Withhold delays the server's replies to these clients, starting with the first packet of at least minLength bytes.
// The replies stay in the socket, and keepalives pass. Each call replaces the previous list; an empty list releases all replies.
func (k *Kernel) Withhold(ctx context.Context, clients []netip.AddrPort, minLength uint32) error {
	families := map[addressField][]nftables.SetElement{}
	for _, c := range clients {
		key := append(binary.BigEndian.AppendUint16(c.Addr().AsSlice(), c.Port()), 0, 0) // nftables pads each part of a key to 4 bytes
		families[destinationField(c.Addr())] = append(families[destinationField(c.Addr())], nftables.SetElement{Key: key})
	}
	err := k.transaction(ctx, func(l *nftConn) error {
		l.deleteTable(withholdTable)
		if len(clients) == 0 {
			return l.nft.Flush()
		}
		l.nft.AddTable(withholdTable)
		// Before the bypass translates a reply, it has the address and port by which PostgreSQL knows the client.
		output := filterChain(chainOutput, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest-1)
		output.Table = withholdTable
		l.nft.AddChain(output)
		for field, elements := range families {
			addressType := field.keyType()
			set := &nftables.Set{
				Table: withholdTable, Name: "clients_" + addressType.Name, HasTimeout: true, Timeout: WithholdTimeout,
				KeyType: nftables.MustConcatSetType(addressType, nftables.TypeInetService),
			}
			if err := l.nft.AddSet(set, nil); err != nil {
				return err
			}
			for chunk := range slices.Chunk(elements, elementsPerMessage) {
				if err := l.nft.SetAddElements(set, chunk); err != nil {
					return err
				}
			}
			afterAddress := unix.NFT_REG32_00 + field.length/4 // the register behind the address, for the key's second part
			match := slices.Concat(isPort(offsetSource, k.port), field.load(), []expr.Any{
				&expr.Payload{DestRegister: afterAddress, Base: expr.PayloadBaseTransportHeader, Offset: offsetDest, Len: 2},
				&expr.Lookup{SourceRegister: 1, SetName: set.Name},
			}, endsMessage(minLength))
			l.nft.AddRule(&nftables.Rule{Table: withholdTable, Chain: output, Exprs: rule(match, &expr.Verdict{Kind: expr.VerdictDrop})})
		}
		return l.nft.Flush()
	})
	if err != nil {
		return fmt.Errorf("withhold replies: %w", err)
	}
	return nil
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
