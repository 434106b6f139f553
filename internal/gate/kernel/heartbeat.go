package kernel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"pgha/internal/gate"
)

// heartbeatTable enforces the heartbeat lease, the second condition of an owner's gate. It exists only while in use and, like the
// other tables, can only block traffic. It has two writers: the heartbeat process sets the deadline ([Kernel.RenewHeartbeat]),
// and the daemon sets whether a lease is required.
var heartbeatTable = &nftables.Table{Name: "pgha_contact", Family: nftables.TableFamilyINet}

const (
	setNeeded    = "needed"  // holds the port while a heartbeat lease is required
	setHeartbeat = "contact" // holds the port while that lease is valid
)

// neededMargin is how long the "needed" element outlives the owner's element; if it expired first, the gate would be left open.
// It expires at all only in case the daemon has exited.
const neededMargin = time.Second

// heartbeatLayout returns the chains: a packet passes while the heartbeat lease is valid, and is otherwise dropped if one is required.
func heartbeatLayout() []chain {
	rulesFor := func(offset uint32) [][]expr.Any {
		return [][]expr.Any{
			rule(inSet(offset, setHeartbeat), &expr.Verdict{Kind: expr.VerdictJump, Chain: chainGuard}),
			rule(inSet(offset, setNeeded), &expr.Verdict{Kind: expr.VerdictDrop}),
		}
	}
	return []chain{
		{chainGuard, nil, [][]expr.Any{guard(0)}},
		{chainInput, nftables.ChainHookInput, rulesFor(offsetDest)},
		{chainOutput, nftables.ChainHookOutput, rulesFor(offsetSource)},
	}
}

func heartbeatSet(name string) *nftables.Set {
	return &nftables.Set{Table: heartbeatTable, Name: name, KeyType: nftables.TypeInetService, HasTimeout: true}
}

// replaceHeartbeatTable writes a new table that holds no lease and requires one for the given time.
func (n *nftConn) replaceHeartbeatTable(port uint16, needed time.Duration) error {
	n.deleteTable(heartbeatTable)
	n.nft.AddTable(heartbeatTable)
	return n.fillHeartbeatTable(port, needed)
}

// createHeartbeatTable creates a table that requires no lease. It fails if the table exists, because that table may already
// require a lease.
func (n *nftConn) createHeartbeatTable(port uint16) error {
	n.nft.CreateTable(heartbeatTable)
	return n.fillHeartbeatTable(port, 0)
}

func (n *nftConn) fillHeartbeatTable(port uint16, needed time.Duration) error {
	for _, name := range []string{setHeartbeat, setNeeded} {
		var elements []nftables.SetElement
		if name == setNeeded && needed > 0 {
			elements = portElement(port, needed)
		}
		if err := n.nft.AddSet(heartbeatSet(name), elements); err != nil {
			return err
		}
	}
	n.addChains(heartbeatTable, heartbeatLayout())
	return n.nft.Flush()
}

type heartbeatState struct {
	required  bool
	remaining time.Duration
}

// readHeartbeatState reads the table. diff describes any deviation from the expected layout.
func (n *nftConn) readHeartbeatState(port uint16) (s heartbeatState, diff string, err error) {
	snap, err := n.readSnapshot(heartbeatTable)
	switch {
	case err != nil:
		return s, "", fmt.Errorf("read table: %w", err)
	case snap.table == nil:
		return s, "the table is missing", nil
	case snap.table.Flags&nftables.TableFlagDormant != 0:
		return s, "the table is dormant", nil
	}
	wall, diff := verifyChains(snap, heartbeatLayout())
	if diff != "" {
		return s, diff, nil
	}
	if len(snap.sets) != 2 {
		return s, fmt.Sprintf("%d sets instead of 2", len(snap.sets)), nil
	}
	for _, set := range snap.sets {
		if !slices.Contains([]string{setHeartbeat, setNeeded}, set.Name) || !isPortSet(set) {
			return s, "set " + set.Name + " differs", nil
		}
		for _, e := range snap.elements[set.Name] {
			switch {
			case !bytes.Equal(e.Key, binaryutil.BigEndian.PutUint16(port)) || e.Timeout == 0:
				return s, "set " + set.Name + " has a different port, or one without a timeout", nil
			case set.Name == setNeeded:
				s.required = true
			default:
				s.remaining = max(0, min(e.Expires, time.Duration(wall-snap.wall)))
			}
		}
	}
	return s, "", nil
}

// OpenWithHeartbeat is Open for an owner that also needs a heartbeat lease; see [Kernel.RenewHeartbeat]. Each call verifies that
// the kernel requires the lease.
func (k *Kernel) OpenWithHeartbeat(ctx context.Context, until gate.Instant) error {
	return k.open(ctx, Owner, until, true)
}

// requireHeartbeat makes the kernel require a heartbeat lease beyond until, and verifies the result.
func (k *Kernel) requireHeartbeat(l *nftConn, until gate.Instant) error {
	k.heartbeatDisabled = false
	needed := max(until.Sub(k.clock.Now()), 0).Truncate(time.Millisecond) + neededMargin
	l.nft.FlushSet(heartbeatSet(setNeeded))
	if err := l.nft.SetAddElements(heartbeatSet(setNeeded), portElement(k.port, needed)); err != nil {
		return err
	}
	flushErr := l.nft.Flush()
	s, diff, err := l.readHeartbeatState(k.port)
	switch {
	case err != nil:
		return errors.Join(flushErr, err)
	case diff == "" && s.required:
		return nil
	}
	if err := l.replaceHeartbeatTable(k.port, needed); err != nil {
		return fmt.Errorf("write heartbeat table: %w", err)
	}
	k.log.Info("the fencing gate now requires heartbeats", "port", k.port, "because", diff)
	if s, diff, err = l.readHeartbeatState(k.port); err == nil && (diff != "" || !s.required) {
		err = fmt.Errorf("the nftables rules differ from those just written: %s", diff)
	}
	return err
}

// disableHeartbeat deletes heartbeatTable, so that the gate depends on the write lease alone.
func (k *Kernel) disableHeartbeat(l *nftConn) error {
	if k.heartbeatDisabled {
		return nil
	}
	l.deleteTable(heartbeatTable)
	if err := l.nft.Flush(); err != nil {
		return fmt.Errorf("remove heartbeat table: %w", err)
	}
	k.heartbeatDisabled = true
	return nil
}

// RenewHeartbeat sets the deadline of the heartbeat lease. Both clocks must allow a packet, as in Open.
func (k *Kernel) RenewHeartbeat(ctx context.Context, until gate.Instant) error {
	err := k.transaction(ctx, func(l *nftConn) error {
		err := k.renewHeartbeat(l, until)
		if !errors.Is(err, unix.ENOENT) {
			return err
		}
		if err := l.createHeartbeatTable(k.port); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		return k.renewHeartbeat(l, until)
	})
	if err != nil {
		return fmt.Errorf("renew heartbeat lease: %w", err)
	}
	return nil
}

func (k *Kernel) renewHeartbeat(l *nftConn, until gate.Instant) error {
	l.nft.FlushSet(heartbeatSet(setHeartbeat))
	l.setGuardIn(heartbeatTable, until.Wall)
	left := until.Sub(k.clock.Now()).Truncate(time.Millisecond)
	if left < MinRemaining {
		l.setGuardIn(heartbeatTable, 0)
		return errors.Join(ErrExpired, l.nft.Flush())
	}
	if err := l.nft.SetAddElements(heartbeatSet(setHeartbeat), portElement(k.port, left)); err != nil {
		return err
	}
	k.beforeSend()
	return l.nft.Flush()
}
