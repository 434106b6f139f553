package kernel

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/nftwatch"
)

const (
	setHeld = "held"

	tcpSYN, tcpACK = 0x02, 0x10
)

// holdTable has the rule of [Kernel.HoldConnections]. It is separate from the gate's table, which is replaced on any deviation.
var holdTable = &nftables.Table{Name: "pgha_hold", Family: nftables.TableFamilyINet}

// addressHoldTable has the rule of [Kernel.HoldAddress]. It is separate because the hold of the floating address begins earlier and
// ends later than that of PostgreSQL's port.
var addressHoldTable = &nftables.Table{Name: "pgha_hold_floating", Family: nftables.TableFamilyINet}

// HoldConnections drops new connection attempts for d, so that clients retry and reach the next primary. Existing sessions
// continue. The hold expires even if this process dies; another call restarts the timer.
func (k *Kernel) HoldConnections(ctx context.Context, d time.Duration) error {
	return k.hold(ctx, holdTable, nil, []PortFilter{{Local: k.port}}, d)
}

// HoldAddress is like HoldConnections for the given local ports of one address.
func (k *Kernel) HoldAddress(ctx context.Context, a netip.Addr, ports []PortFilter, d time.Duration) error {
	return k.hold(ctx, addressHoldTable, isDestination(a), ports, d)
}

// hold replaces the table t with one that drops, for d, each SYN to the ports that also satisfies match.
func (k *Kernel) hold(ctx context.Context, t *nftables.Table, match []expr.Any, ports []PortFilter, d time.Duration) error {
	var elements []nftables.SetElement
	for _, p := range ports {
		elements = append(elements, portElement(p.Local, max(d.Truncate(time.Millisecond), MinRemaining))...)
	}
	err := k.transaction(ctx, func(l *nftConn) error {
		l.deleteTable(t)
		l.nft.AddTable(t)
		held := &nftables.Set{Table: t, Name: setHeld, KeyType: nftables.TypeInetService, HasTimeout: true}
		if err := l.nft.AddSet(held, elements); err != nil {
			return err
		}
		policy, priority := nftables.ChainPolicyAccept, chainPriority-1
		c := l.nft.AddChain(&nftables.Chain{Table: t, Name: chainInput, Type: nftables.ChainTypeFilter,
			Hooknum: nftables.ChainHookInput, Priority: &priority, Policy: &policy})
		isNew := slices.Concat(match, inSet(offsetDest, setHeld), isSYN())
		l.nft.AddRule(&nftables.Rule{Table: t, Chain: c, Exprs: rule(isNew, &expr.Verdict{Kind: expr.VerdictDrop})})
		return l.nft.Flush()
	})
	if err != nil {
		return fmt.Errorf("hold new connections: %w", err)
	}
	return nil
}

// ReleaseConnections ends the hold of HoldConnections, if any.
func (k *Kernel) ReleaseConnections(ctx context.Context) error { return k.release(ctx, holdTable) }

// ReleaseAddress ends the hold of HoldAddress, if any.
func (k *Kernel) ReleaseAddress(ctx context.Context) error { return k.release(ctx, addressHoldTable) }

func (k *Kernel) release(ctx context.Context, t *nftables.Table) error {
	err := k.transaction(ctx, func(l *nftConn) error {
		l.deleteTable(t)
		return l.nft.Flush()
	})
	if err != nil {
		return fmt.Errorf("release held connections: %w", err)
	}
	return nil
}

// HasUnanswered reports whether a session on the local address and ports has not been sent any data yet.
func (k *Kernel) HasUnanswered(ctx context.Context, local netip.Addr, ports []PortFilter) (found bool, err error) {
	err = k.forEachMatching(ctx, ports, func(_ *netlink.Conn, s Session, _ byte, _ []byte) error {
		found = found || (s.Local.Addr() == local && s.Unanswered)
		return nil
	})
	return found, err
}

// clientStates are the TCP states ESTABLISHED, SYN_RECV and NEW_SYN_RECV.
const clientStates = 1<<1 | 1<<3 | 1<<12

// Clients returns the remote addresses of all TCP sessions on the local port, including sessions still in the accept queue.
func (k *Kernel) Clients(ctx context.Context) ([]netip.AddrPort, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	clients, err := k.clients()
	if err != nil {
		return nil, fmt.Errorf("list sessions of port %d: %w", k.port, nftwatch.Explain(err))
	}
	return clients, nil
}

func (k *Kernel) clients() (out []netip.AddrPort, err error) {
	err = k.forEachSession(clientStates, func(_ *netlink.Conn, family byte, id []byte) error {
		out = append(out, remoteAddr(family, id))
		return nil
	})
	return out, err
}

// remoteAddr decodes the remote end of a struct inet_diag_sockid: two ports, then two addresses of 16 bytes each.
func remoteAddr(family byte, id []byte) netip.AddrPort {
	addr := id[20:36]
	if family == unix.AF_INET {
		addr = addr[:4]
	}
	a, _ := netip.AddrFromSlice(addr)
	return netip.AddrPortFrom(a.Unmap(), binary.BigEndian.Uint16(id[2:]))
}
