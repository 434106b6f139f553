//go:build full

package bootstrap

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/vishvananda/netlink"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// clientPorts are the read-write, the read-only and the direct port.
var clientPorts = []uint16{5432, 5433, 5434}

// waitingSessions send nothing, not even keepalives, so only a packet from another host can end their wait.
type waitingSessions struct {
	count int
	ended chan sessionEnd
	moved <-chan time.Time
}

type sessionEnd struct {
	err error
	at  time.Time
}

// awaitListed waits until a failover would reset exactly count connections.
func (f floatingSuite) awaitListed(t *testing.T, count int) {
	t.Helper()
	f.AwaitStatus(t, "witness", fmt.Sprint("a list of ", count, " connections"), func(s api.Status) bool {
		return len(s.Floating) == 1 && s.Floating[0].Connections == count
	})
}

// openWaiting opens sessions through the address on all client ports, and waits until the next holder knows them.
func (f floatingSuite) openWaiting(t *testing.T, count int, next string) waitingSessions {
	t.Helper()
	pool, err := f.CA("n1")
	clustertest.Must(t, err)
	f.awaitReplicaRoute(t, pool)
	f.awaitListed(t, 0)
	w := waitingSessions{count: count, ended: make(chan sessionEnd, count)}
	for i := range count {
		config, err := testbed.AppConfig(f.Lab, pool, f.addr, clientPorts[i%len(clientPorts)])
		clustertest.Must(t, err)
		config.DialFunc = f.dialWithoutKeepalives
		conn, err := pgx.ConnectConfig(timeoutCtx(t, time.Minute), config)
		clustertest.Must(t, err)
		// After an error, pgx would send a cancel request. A thousand of these delay the other sessions' reads.
		raw, err := conn.PgConn().Hijack()
		clustertest.Must(t, err)
		t.Cleanup(func() { _ = raw.Conn.Close() })
		go func() {
			_, err := raw.Conn.Read(make([]byte, 1))
			w.ended <- sessionEnd{err, time.Now()}
		}()
	}
	f.awaitListed(t, count)
	w.moved = f.watchArrival(t, next)
	return w
}

// awaitReplicaRoute waits until readers reach a replica. pgha would end a reader's session on the primary.
func (f floatingSuite) awaitReplicaRoute(t *testing.T, pool *x509.CertPool) {
	t.Helper()
	config, err := testbed.AppConfig(f.Lab, pool, f.addr, 5433)
	clustertest.Must(t, err)
	ctx := timeoutCtx(t, time.Minute)
	clustertest.Must(t, testbed.Until(ctx, "a replica behind port 5433", func() error {
		conn, err := pgx.ConnectConfig(ctx, config)
		if err != nil {
			return err
		}
		if conn.PgConn().ParameterStatus("in_hot_standby") != "on" {
			err = errors.New("the session has reached the primary")
		}
		return errors.Join(err, conn.Close(ctx))
	}))
}

func (f floatingSuite) dialWithoutKeepalives(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := f.Lab.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return conn, conn.(*net.TCPConn).SetKeepAlive(false)
}

// watchArrival delivers the time at which the host's kernel gets the address.
func (f floatingSuite) watchArrival(t *testing.T, host string) <-chan time.Time {
	t.Helper()
	updates, arrived := make(chan netlink.AddrUpdate), make(chan time.Time, 1)
	clustertest.Must(t, f.Host(host).InNetwork(func() error { return netlink.AddrSubscribe(updates, t.Context().Done()) }))
	go func() {
		seen := false
		for u := range updates {
			if !seen && u.NewAddr && u.LinkAddress.IP.String() == f.addr {
				arrived <- time.Now()
				seen = true
			}
		}
	}()
	return arrived
}

// awaitErrors waits until all sessions have ended, and returns their errors. It logs when the last one ended, if the address has moved.
func (w waitingSessions) awaitErrors(t *testing.T) (errs []error) {
	t.Helper()
	ctx := timeoutCtx(t, 2*time.Minute)
	var ends []time.Time
	for len(errs) < w.count {
		select {
		case end := <-w.ended:
			errs = append(errs, end.err)
			ends = append(ends, end.at)
		case <-ctx.Done():
			t.Fatalf("%d of %d sessions still wait", w.count-len(errs), w.count)
		}
	}
	select {
	case moved := <-w.moved:
		slices.SortFunc(ends, time.Time.Compare)
		after := func(i int) time.Duration { return ends[i].Sub(moved).Round(time.Millisecond) }
		t.Logf("%d waiting sessions ended after the address had moved: first %s, median %s, last %s",
			w.count, after(0), after(w.count/2), after(w.count-1))
	default:
	}
	return errs
}

// requireReset waits until every session has been reset.
func (w waitingSessions) requireReset(t *testing.T) {
	t.Helper()
	for _, err := range w.awaitErrors(t) {
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("a session ended without a reset: %v", err)
		}
	}
}

func (f floatingSuite) clientShell(t *testing.T, script string) {
	t.Helper()
	if out, err := f.Lab.Command(timeoutCtx(t, time.Minute), "sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// useClientNetwork gives the data nodes a second interface, and moves the floating address to its network.
func (f floatingSuite) useClientNetwork(t *testing.T) floatingSuite {
	t.Helper()
	f.clientShell(t, "ip link add clients type bridge; ip address add 10.124.0.1/24 dev clients; ip link set clients up")
	for i, host := range []string{"n1", "n2"} {
		f.clientShell(t, fmt.Sprintf("ip link add c-%s type veth peer name eth1 netns %d; ip link set c-%[1]s master clients up",
			host, f.Host(host).PID()))
		f.shell(t, host, fmt.Sprintf("ip address add 10.124.0.%d/24 dev eth1; ip link set eth1 up", 11+i))
	}
	second := floatingSuite{f.Cluster, "10.124.0.100"}
	f.MustRun(t, "n1", "config", "set", "--yes", "clients+=10.124.0.0/24", "floating="+second.addr)
	return second
}

// leaveClientNetwork undoes useClientNetwork.
func (f floatingSuite) leaveClientNetwork(t *testing.T) {
	t.Helper()
	// The address moves before the switchover has finished, and a setting cannot change until then.
	f.AwaitStatus(t, "n1", "no operation", func(s api.Status) bool { return len(s.Operations) == 0 })
	f.MustRun(t, "n1", "config", "set", "--yes", "floating="+f.addr)
	f.awaitHolder(t)
	f.clientShell(t, "ip link del c-n1; ip link del c-n2; ip link del clients")
}

// setCarrier sets the switch's end of a host's link to the client network "up" or "down".
func (f floatingSuite) setCarrier(t *testing.T, host, state string) {
	t.Helper()
	f.clientShell(t, "ip link set c-"+host+" "+state)
}

func (f floatingSuite) awaitLinkFault(t *testing.T, host, want string) {
	t.Helper()
	f.AwaitStatus(t, "witness", "a fault of the link: "+want, func(s api.Status) bool {
		lines := strings.Join(s.Conditions.On(host).With(api.CodeFloatingAddress).Lines(), "\n")
		return strings.Contains(lines, "eth1 has no carrier") && strings.Contains(lines, want)
	})
}

func (f floatingSuite) testLostCarrier(t *testing.T) {
	second := f.useClientNetwork(t)
	old := second.awaitHolder(t)
	waiting := second.openWaiting(t, len(clientPorts), clustertest.OtherDataNode(old))
	w := second.startWriter(t, second.addr, false)
	start := time.Now()
	f.setCarrier(t, old, "down")
	waiting.requireReset(t)
	f.AwaitCommit(t, w)
	t.Logf("a commit %s after the loss of the carrier", time.Since(start).Round(time.Millisecond))
	f.awaitLinkFault(t, old, "could not serve")
	f.setCarrier(t, old, "up")
	second.finish(t, w)
	f.leaveClientNetwork(t)
}
