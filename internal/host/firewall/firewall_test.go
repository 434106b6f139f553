//go:build integration || full

package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"pgha/tests/kit/wait"
)

// TestTextMatchesKernelRuleset loads the ruleset's text with nft in one namespace and applies the policy over netlink in another.
// The listings must be equal.
func TestTextMatchesKernelRuleset(t *testing.T) {
	for name, policy := range testPolicies() {
		t.Run(name, func(t *testing.T) {
			r, err := Compile(policy)
			if err != nil {
				t.Fatal(err)
			}
			byText, byNetlink := newNS(t), newNS(t)
			nft(t, byText, r.String(), "-f", "-")
			mustApply(t, newFirewall(t, byNetlink), policy)
			// Ignore the elements' remaining lifetimes.
			expires := regexp.MustCompile(` expires [0-9hms]+`)
			list := func(ns netns.NsHandle) string { return expires.ReplaceAllString(nft(t, ns, "", "list", "ruleset"), "") }
			if d := cmp.Diff(list(byText), list(byNetlink)); d != "" {
				t.Errorf("-text +netlink:\n%s", d)
			}
		})
	}
}

func TestPortsModeFiltersPackets(t *testing.T) {
	const ssh = 22
	policy := Policy{
		Mode: ModePorts, Ports: testPorts,
		Members: addrs("10.9.0.1", "10.9.0.2", "fd00:9::2"),
		Clients: prefixes("10.9.0.3/32"),
		Probes:  addrs("10.9.0.4"),
	}
	open := policy
	open.JoinOpen = true
	const server4, server6 = "10.9.0.1", "fd00:9::1"
	member, clients, probe, outsider := "10.9.0.2", "10.9.0.3", "10.9.0.4", "10.9.0.5"
	type attempt struct {
		from, to string
		port     uint16
		dropped  string // counter that must increase; "" if allowed
	}
	tests := map[string]struct {
		policy   Policy
		attempts []attempt
	}{
		"member": {policy, []attempt{
			{member, server4, 5442, ""}, {member, server4, 5432, ""}, {member, server4, 5433, ""},
			{member, server4, 8008, ""}, {member, server4, 2379, ""}, {member, server4, 2380, ""},
			{member, server4, 8404, ""}, {member, server4, 8405, ""}, {member, server4, 8432, ""},
			{"fd00:9::2", server6, 2380, ""}, {member, server4, ssh, ""},
		}},
		"client": {policy, []attempt{
			{clients, server4, 5432, ""}, {clients, server4, 5433, ""}, {clients, server4, 8404, ""},
			{clients, server4, 8405, ""}, {clients, server4, 8432, ""}, {clients, server4, ssh, ""},
			{clients, server4, 5442, "drop_postgres"}, {clients, server4, 8008, "drop_patroni"},
			{clients, server4, 2379, "drop_etcdclient"}, {clients, server4, 2380, "drop_etcdpeer"},
		}},
		"probe": {policy, []attempt{
			{probe, server4, 8405, ""}, {probe, server4, 5432, ""}, {probe, server4, 5433, ""}, {probe, server4, ssh, ""},
			{probe, server4, 8404, "drop_stats"}, {probe, server4, 8432, "drop_api"}, {probe, server4, 5442, "drop_postgres"},
		}},
		"stranger": {policy, []attempt{
			{outsider, server4, ssh, ""}, {"fd00:9::3", server6, ssh, ""},
			{outsider, server4, 5432, "drop_readwrite"}, {outsider, server4, 5433, "drop_readonly"},
			{outsider, server4, 8405, "drop_health"}, {outsider, server4, 8432, "drop_api"},
			{"fd00:9::3", server6, 5432, "drop_readwrite"}, {"fd00:9::3", server6, 2380, "drop_etcdpeer"},
		}},
		"stranger while joining is open": {open, []attempt{
			{outsider, server4, 8432, ""}, {"fd00:9::3", server6, 8432, ""},
			{outsider, server4, 5432, "drop_readwrite"}, {outsider, server4, 2380, "drop_etcdpeer"},
		}},
	}
	server, client := newVethPair(t)
	var ports []uint16
	for _, n := range testPorts.all() {
		ports = append(ports, n.port)
	}
	startEchoServer(t, server, append(ports, ssh)...)
	f := newFirewall(t, server)
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			mustApply(t, f, tc.policy)
			for _, a := range tc.attempts {
				if a.dropped == "" {
					conn, err := dial(t, client, a.from, a.to, a.port, 30*time.Second)
					if err != nil {
						t.Errorf("%+v: %v", a, err)
						continue
					}
					if err := roundTrip(conn, 30*time.Second); err != nil {
						t.Errorf("%+v: talk: %v", a, err)
					}
					continue
				}
				before := droppedPackets(t, f, a.dropped)
				_, err := dial(t, client, a.from, a.to, a.port, 100*time.Millisecond)
				if !isTimeout(err) {
					t.Errorf("%+v: error is %v, want a timeout", a, err)
				}
				awaitCounterAbove(t, f, a.dropped, before, a)
			}
		})
	}
	t.Run("loopback", func(t *testing.T) {
		mustApply(t, f, policy)
		for _, to := range []string{"127.0.0.1", server4, server6} {
			if _, err := dial(t, server, "", to, 5442, 30*time.Second); err != nil {
				t.Error(err)
			}
		}
	})
	t.Run("connection of a removed member is cut", func(t *testing.T) {
		mustApply(t, f, policy)
		conn, err := dial(t, client, member, server4, 5442, 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if err := roundTrip(conn, 30*time.Second); err != nil {
			t.Fatal(err)
		}
		without := policy
		without.Members = addrs("10.9.0.1")
		mustApply(t, f, without)
		if err := roundTrip(conn, 100*time.Millisecond); !isTimeout(err) {
			t.Errorf("error is %v, want a timeout", err)
		}
		awaitCounterAbove(t, f, "drop_postgres", 0, "the removed member")
		mustApply(t, f, policy)
		// Packets were dropped without a reset, so the session resumes.
		if err := roundTrip(conn, 30*time.Second); err != nil {
			t.Errorf("talk as a member again: %v", err)
		}
	})
}

func isTimeout(err error) bool {
	var netErr net.Error
	return errors.As(err, &netErr) && netErr.Timeout()
}

// roundTrip sends a byte and waits for its echo.
func roundTrip(conn net.Conn, timeout time.Duration) error {
	if _, err := conn.Write([]byte("x")); err != nil {
		return err
	}
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := conn.Read(make([]byte, 1))
	return err
}

// newSegmentSender returns a function that sends one TCP segment to the server through a raw socket in ns.
func newSegmentSender(t *testing.T, ns netns.NsHandle, port uint16, flags byte) func() {
	t.Helper()
	var fd int
	inNS(t, ns, func() (err error) {
		fd, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_TCP)
		return err
	})
	t.Cleanup(func() { _ = unix.Close(fd) })
	to := &unix.SockaddrInet4{Addr: netip.MustParseAddr("10.9.0.1").As4()}
	segment := make([]byte, 20)
	segment[0], segment[1] = 0xc0, 0x00
	segment[2], segment[3] = byte(port>>8), byte(port)
	segment[12], segment[13] = 5<<4, flags
	return func() { _ = unix.Sendto(fd, segment, 0, to) }
}

func TestForeignTablesAreUntouched(t *testing.T) {
	ns := newNS(t)
	nft(t, ns, `
		table inet other {
			set s { type ipv4_addr; elements = { 10.1.2.3 }; }
			chain input {
				type filter hook input priority filter; policy drop;
				tcp dport 22 counter packets 7 bytes 700 accept
			}
		}
		table ip pgha {
			chain input {
				tcp dport 5432 drop
			}
		}
		table inet pgha_gate {
			chain input { type filter hook input priority -20; }
		}
	`, "-f", "-")
	before := nft(t, ns, "", "list", "ruleset")
	f := newFirewall(t, ns)
	mustApply(t, f, testPolicies()["full"])
	with := nft(t, ns, "", "list", "ruleset")
	if !strings.Contains(with, "table inet pgha {") {
		t.Errorf("the table is not in the ruleset:\n%s", with)
	}
	nft(t, ns, "", "delete", "table", "inet", "pgha")
	if d := cmp.Diff(before, nft(t, ns, "", "list", "ruleset")); d != "" {
		t.Errorf("Apply changed foreign tables (-before +after):\n%s", d)
	}
	mustApply(t, f, testPolicies()["members"])
	for range 2 { // the second time there is nothing to remove
		if err := f.Remove(context.Background()); err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(before, nft(t, ns, "", "list", "ruleset")); d != "" {
			t.Errorf("Remove changed foreign tables (-before +after):\n%s", d)
		}
	}
}

func TestApplyAgainKeepsCounters(t *testing.T) {
	server, client := newVethPair(t)
	f := newFirewall(t, server)
	policy := testPolicies()["members"]
	mustApply(t, f, policy)
	send := newSegmentSender(t, client, 5442, flagSYN)
	wait.Until(t, "a packet is dropped", func() bool { send(); return droppedPackets(t, f, "drop_postgres") > 0 })
	mustApply(t, f, policy)
	// A restarted process finds the table in place.
	restarted := newFirewall(t, server)
	mustApply(t, restarted, policy)
	if droppedPackets(t, restarted, "drop_postgres") == 0 {
		t.Error("applying the same policy again reset the counters")
	}
}

func TestInSync(t *testing.T) {
	tamper := map[string]string{
		"flush ruleset":     "flush ruleset",
		"delete table":      "delete table inet pgha",
		"dormant table":     "add table inet pgha { flags dormant; }",
		"flush chain":       "flush chain inet pgha input",
		"policy":            "add chain inet pgha input { policy drop; }",
		"inserted rule":     "insert rule inet pgha input accept",
		"replaced rule":     "replace rule inet pgha ours handle HANDLE tcp dport 22 drop",
		"added chain":       "add chain inet pgha more { type filter hook input priority 0; }",
		"added set":         "add set inet pgha more { type ipv4_addr; }",
		"added counter":     "add counter inet pgha more",
		"added element":     "add element inet pgha members4 { 10.66.0.1 }",
		"deleted element":   "delete element inet pgha members4 { 10.0.0.11 }",
		"exchanged element": "delete element inet pgha members4 { 10.0.0.11 }; add element inet pgha members4 { 10.66.0.1 }",
		"flushed interval":  "flush set inet pgha clients4",
	}
	ctx := context.Background()
	ns := newNS(t)
	f := newFirewall(t, ns)
	if ok, err := f.InSync(ctx); ok || err != nil {
		t.Errorf("before the first Apply: in sync %v, error %v", ok, err)
	}
	policy := testPolicies()["full"]
	for name, command := range tamper {
		t.Run(name, func(t *testing.T) {
			mustApply(t, f, policy)
			if ok, err := f.InSync(ctx); !ok || err != nil {
				t.Fatalf("after Apply: in sync %v, error %v", ok, err)
			}
			list := nft(t, ns, "", "-a", "list", "chain", "inet", "pgha", "ours")
			_, handle, _ := strings.Cut(list, "members4 accept # handle ")
			handle, _, _ = strings.Cut(handle, "\n")
			nft(t, ns, "", strings.ReplaceAll(command, "HANDLE", handle))
			if ok, err := f.InSync(ctx); ok || err != nil {
				t.Errorf("after tampering: in sync %v, error %v", ok, err)
			}
		})
	}
	if err := f.Remove(ctx); err != nil {
		t.Fatal(err)
	}
	if ok, err := f.InSync(ctx); !ok || err != nil {
		t.Errorf("after Remove: in sync %v, error %v", ok, err)
	}
	nft(t, ns, "", "add table inet pgha")
	if ok, err := f.InSync(ctx); ok || err != nil {
		t.Errorf("with a table after Remove: in sync %v, error %v", ok, err)
	}
}

func TestWatchDetectsEarlierChange(t *testing.T) {
	ns := newNS(t)
	f := newFirewall(t, ns)
	mustApply(t, f, testPolicies()["members"])
	nft(t, ns, "", "flush ruleset")
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if err := f.Watch(ctx, cancel); err != nil {
		t.Fatal(err)
	}
}

func TestManyClients(t *testing.T) {
	server, client := newVethPair(t)
	startEchoServer(t, server, 5432)
	f := newFirewall(t, server)
	policy := Policy{Mode: ModePorts, Ports: testPorts, Members: addrs("10.9.0.1")}
	a4, a6 := netip.MustParseAddr("11.0.0.0"), netip.MustParseAddr("fd01::")
	for range 5000 { // every other address, so that nothing can be merged
		policy.Clients = append(policy.Clients, netip.PrefixFrom(a4, 32), netip.PrefixFrom(a6, 128))
		a4, a6 = a4.Next().Next(), a6.Next().Next()
	}
	mustApply(t, f, policy)
	if _, err := dial(t, client, "10.9.0.2", "10.9.0.1", 5432, 100*time.Millisecond); err == nil {
		t.Error("a stranger got through")
	}
	policy.Clients = append(policy.Clients, prefixes("10.9.0.2/32", "fd00:9::2/128")...)
	mustApply(t, f, policy)
	for from, to := range map[string]string{"10.9.0.2": "10.9.0.1", "fd00:9::2": "fd00:9::1"} {
		if _, err := dial(t, client, from, to, 5432, 30*time.Second); err != nil {
			t.Error(err)
		}
	}
	if n := strings.Count(nft(t, server, "", "list", "set", "inet", "pgha", "clients4"), "11.0."); n != 5000 {
		t.Errorf("the kernel holds %d clients of 5000", n)
	}
}

func TestFailedApplyWritesNothing(t *testing.T) {
	ns := newNS(t)
	f := newFirewall(t, ns)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := f.Apply(ctx, testPolicies()["members"]); !errors.Is(err, context.Canceled) {
		t.Errorf("error is %v, want context.Canceled", err)
	}
	if err := f.Apply(context.Background(), Policy{Mode: "nonsense"}); err == nil {
		t.Error("a bad policy was applied")
	}
	if got := nft(t, ns, "", "list", "ruleset"); got != "" {
		t.Errorf("something was written:\n%s", got)
	}
}
