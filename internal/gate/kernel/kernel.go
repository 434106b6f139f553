package kernel

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"pgha/internal/base/nftwatch"
	"pgha/internal/gate"
)

// MinRemaining is the shortest time for which Open opens the gate. Kernels round shorter timeouts to a tick (up to 10 ms), and
// some round them down to zero, which means no timeout.
const MinRemaining = 10 * time.Millisecond

var (
	// ErrExpired means that the deadline has passed or is less than MinRemaining away. The gate is closed.
	ErrExpired = errors.New("the write lease has expired")
	// ErrNotInstalled means that the gate's table is missing or incomplete.
	ErrNotInstalled = errors.New("the fencing gate's nftables table is missing or incomplete: install it")
)

const diffConcurrentChange = "another process has just changed the table"

// Role is the role in which a node's PostgreSQL serves clients.
type Role string

// The roles.
const (
	Owner   Role = "owner"
	Replica Role = "replica"
)

// Counter counts the traffic that a rule has matched since the table was written.
type Counter struct {
	Packets uint64
	Bytes   uint64
}

// State is the gate's state in the kernel.
type State struct {
	// Installed is set if the table exists and is correct. Otherwise the other fields are zero, and the port must be treated as ungated.
	Installed bool
	// Open is set if traffic currently passes.
	Open bool
	// Role names the set that holds the port, or is empty. It is set even if the guard blocks traffic.
	Role Role
	// Remaining is the time until either the element or the guard expires, or zero if the gate is closed.
	Remaining time.Duration
	// Moved is set if a closed gate answers with resets.
	Moved bool
	// HeartbeatRequired is set if traffic also needs a heartbeat lease. HeartbeatRemaining is the time left on it.
	HeartbeatRequired  bool
	HeartbeatRemaining time.Duration
	// Dropped and Reset count the packets refused, in either direction.
	Dropped, Reset Counter
}

// Kernel controls the gate of one port. It is safe for concurrent use; calls are serialized. Methods check their context only on
// entry and then take well under a millisecond.
type Kernel struct {
	log   *slog.Logger
	port  uint16
	netns int // file descriptor of a network namespace, 0 for the process's own
	clock gate.Clock

	hidesPort  bool   // this kernel needs the rules of early_demux.go for the bypass
	beforeSend func() // tests stop here between computing and sending

	mu                sync.Mutex     // one transaction at a time
	conn              *nftConn       // nil before first use and after an error
	natHolder         *nftables.Conn // owns natHolderTable; nil without a bypass
	heartbeatDisabled bool           // heartbeatTable is known to have been deleted

	// portID is conn's netlink port ID, by which Watch recognizes this Kernel's changes.
	portID atomic.Uint32
}

// Option configures a Kernel.
type Option func(*Kernel)

// InNetNS makes the Kernel work in the network namespace that fd refers to. fd
// must stay open as long as the Kernel is used.
func InNetNS(fd int) Option { return func(k *Kernel) { k.netns = fd } }

// WithClock replaces the clock that Open uses. The guard still compares against the kernel's real clock.
func WithClock(c gate.Clock) Option { return func(k *Kernel) { k.clock = c } }

// New returns the gate for a TCP port without changing the kernel. It fails without nf_tables or CAP_NET_ADMIN.
func New(log *slog.Logger, port uint16, opts ...Option) (*Kernel, error) {
	if port == 0 {
		return nil, errors.New("create gate: the port is 0")
	}
	k := &Kernel{log: log.With("component", "gate"), port: port, clock: gate.SystemClock{}, beforeSend: func() {}}
	k.hidesPort = keepsEarlySocket(linuxRelease())
	for _, opt := range opts {
		opt(k)
	}
	if _, err := k.Read(context.Background()); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	return k, nil
}

// Close closes the netlink connection and leaves the gate unchanged. A later call reconnects.
func (k *Kernel) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.releaseNAT()
	return k.disconnect()
}

// Install installs the table with the gate closed. A correct table is left alone, so an open gate stays open until its deadline.
// An incorrect table (another port, altered rules) is replaced in one batch.
func (k *Kernel) Install(ctx context.Context) error {
	err := k.transaction(ctx, func(l *nftConn) error {
		_, diff, err := l.readState(k.port)
		if err != nil || diff == "" {
			return err
		}
		return k.replaceTable(l, diff, false)
	})
	if err != nil {
		return fmt.Errorf("install gate: %w", err)
	}
	return nil
}

// Open passes traffic until the deadline, replacing the previous state and clearing SetMoved. Calling it again in time refreshes
// the gate without dropping a packet. After an error other than ErrExpired the kernel keeps its previous state.
//
// The timeout is computed from the deadline's monotonic part; the wall part is passed to the kernel unchanged. If the wall clock
// has been stepped past it, Open succeeds but no traffic passes.
//
// If less than MinRemaining is left, Open acts like CloseGate and returns ErrExpired.
func (k *Kernel) Open(ctx context.Context, role Role, until gate.Instant) error {
	return k.open(ctx, role, until, false)
}

func (k *Kernel) open(ctx context.Context, role Role, until gate.Instant, withHeartbeat bool) error {
	if role != Owner && role != Replica {
		return fmt.Errorf("open gate: unknown role %q", role)
	}
	expired := false
	err := k.transaction(ctx, func(l *nftConn) error {
		if withHeartbeat {
			if err := k.requireHeartbeat(l, until); err != nil {
				return err
			}
		}
		l.flushSets(setReplica, setOwner)
		// Compute the timeout last: all later work delays the element's expiry.
		remaining := until.Sub(k.clock.Now()).Truncate(time.Millisecond)
		if expired = remaining < MinRemaining; expired {
			l.setGuard(0)
		} else {
			l.setGuard(until.Wall)
			l.flushSets(setMoved)
			if err := l.addPort(string(role), k.port, remaining); err != nil {
				return err
			}
		}
		k.beforeSend()
		err := l.nft.Flush()
		if expired {
			return k.verifyOrReplace(l, err, isClosed, nil)
		}
		if err == nil && !withHeartbeat {
			err = k.disableHeartbeat(l)
		}
		return err
	})
	if errors.Is(err, unix.ENOENT) {
		err = fmt.Errorf("%w (%w)", ErrNotInstalled, err)
	}
	if expired {
		err = errors.Join(ErrExpired, err)
	}
	if err != nil {
		return fmt.Errorf("open gate as %s: %w", role, err)
	}
	return nil
}

// CloseGate blocks all traffic and verifies that by reading the table back. A missing or incorrect table is replaced. After an
// error the gate may stay open until the last deadline given to Open.
func (k *Kernel) CloseGate(ctx context.Context) error {
	err := k.transaction(ctx, func(l *nftConn) error {
		l.flushSets(setReplica, setOwner)
		l.setGuard(0)
		return k.verifyOrReplace(l, l.nft.Flush(), isClosed, nil)
	})
	if err != nil {
		return fmt.Errorf("close gate: %w", err)
	}
	return nil
}

// SetMoved sets whether ownership is known to have moved to another node. While set, the gate is closed and answers with TCP
// resets, so that new and established connections fail instead of waiting. When cleared, which Open also does, a closed gate
// drops packets again. The result is read back; a missing or incorrect table is replaced.
func (k *Kernel) SetMoved(ctx context.Context, on bool) error {
	err := k.transaction(ctx, func(l *nftConn) error {
		l.flushSets(setMoved)
		if on {
			l.flushSets(setReplica, setOwner)
			l.setGuard(0)
			if err := l.addPort(setMoved, k.port, 0); err != nil {
				return err
			}
		}
		isApplied := func(s State) bool { return s.Moved == on && (!on || isClosed(s)) }
		return k.verifyOrReplace(l, l.nft.Flush(), isApplied, &on)
	})
	if err != nil {
		return fmt.Errorf("set the gate's moved flag to %t: %w", on, err)
	}
	return nil
}

// Read returns the gate's state in the kernel. A missing table is not an error.
func (k *Kernel) Read(ctx context.Context) (State, error) {
	var s State
	err := k.transaction(ctx, func(l *nftConn) (err error) {
		if s, _, err = l.readState(k.port); err != nil || s.Role != Owner {
			return err
		}
		c, diff, err := l.readHeartbeatState(k.port)
		if err == nil && diff == "" && c.required {
			s.HeartbeatRequired, s.HeartbeatRemaining = true, c.remaining
			s.Open = s.Open && c.remaining > 0
		}
		return err
	})
	if err != nil {
		return State{}, fmt.Errorf("read gate: %w", err)
	}
	return s, nil
}

// Remove deletes the gate's tables, after which all traffic passes. A missing table is not an error.
func (k *Kernel) Remove(ctx context.Context) error {
	err := k.transaction(ctx, func(l *nftConn) error {
		for _, t := range []*nftables.Table{table, heartbeatTable, holdTable, addressHoldTable, bypassTable, withholdTable} {
			l.deleteTable(t)
		}
		return l.nft.Flush()
	})
	if err != nil {
		return fmt.Errorf("remove gate: %w", err)
	}
	return nil
}

// isClosed reports whether no traffic can pass regardless of the clocks, which is stricter than !s.Open.
func isClosed(s State) bool { return s.Role == "" }

// verifyOrReplace checks, after a batch that returned err, that the table is correct and in the wanted state. Otherwise it writes
// a closed table whose moved flag is *moved, or is preserved if moved is nil.
func (k *Kernel) verifyOrReplace(l *nftConn, err error, wanted func(State) bool, moved *bool) error {
	s, diff, readErr := l.readState(k.port)
	switch {
	case readErr != nil:
		return errors.Join(err, readErr)
	case diff == "" && wanted(s):
		return nil
	case diff == "":
		diff = diffConcurrentChange
	}
	if moved == nil {
		moved = &s.Moved
	}
	if replaceErr := k.replaceTable(l, diff, *moved); replaceErr != nil {
		return errors.Join(err, replaceErr)
	}
	return nil
}

// replaceTable rewrites the table with the gate closed and verifies the result.
func (k *Kernel) replaceTable(l *nftConn, reason string, moved bool) error {
	if err := l.writeTable(k.port, moved); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	k.log.Info("installed the fencing gate, closed", "port", k.port, "moved", moved, "because", reason)
	s, diff, err := l.readState(k.port)
	if err == nil && diff == "" && (!isClosed(s) || s.Moved != moved) {
		diff = diffConcurrentChange
	}
	if err == nil && diff != "" {
		err = fmt.Errorf("the nftables rules differ from those just written: %s", diff)
	}
	return err
}

// transaction runs do with exclusive use of the netlink connection.
func (k *Kernel) transaction(ctx context.Context, do func(*nftConn) error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if k.conn == nil {
		l, portID, err := connect(k.netns)
		if err != nil {
			return fmt.Errorf("connect to nf_tables: %w", nftwatch.Explain(err))
		}
		k.conn = l
		k.portID.Store(portID)
	}
	err := do(k.conn)
	if err != nil {
		// Unread replies may be left on the connection.
		return errors.Join(nftwatch.Explain(err), k.disconnect())
	}
	return err
}

func (k *Kernel) disconnect() error {
	if k.conn == nil {
		return nil
	}
	l := k.conn
	k.conn = nil
	return l.close()
}
