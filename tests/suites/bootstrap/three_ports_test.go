//go:build full

package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/testbed"
)

// outsiderAddr belongs to no member, client or probe.
const outsiderAddr = "192.0.2.9"

// testPortAccess checks the firewall. Clients reach the client ports and members reach all ports. Outsiders reach only the API,
// and only while a join token is valid.
func (c *threeNodeCluster) testPortAccess(t *testing.T) {
	clientPorts, internalPorts := []string{"5432", "5433", "8404", "8405", "8432"}, []string{"5442", "8008", "2380"}
	var wg sync.WaitGroup
	defer wg.Wait()
	checkOpen := func(source string, dial dialFunc, host string, ports ...string) {
		for _, p := range ports {
			wg.Go(func() {
				if err := tryDial(t, dial, net.JoinHostPort(c.Addr(host), p), time.Minute); err != nil {
					t.Errorf("%s cannot reach %s:%s: %v", source, host, p, err)
				}
			})
		}
	}
	checkBlocked := func(source string, dial dialFunc, host string, ports ...string) {
		for _, p := range ports {
			wg.Go(func() {
				// Packets must be dropped, not rejected, so that the service is not revealed.
				if err := tryDial(t, dial, net.JoinHostPort(c.Addr(host), p), 2*time.Second); !errors.Is(err, context.DeadlineExceeded) &&
					!isTimeout(err) {
					t.Errorf("%s:%s is not closed to %s: %v", host, p, source, err)
				}
			})
		}
	}
	outsider := c.addOutsider(t)
	for _, h := range []string{"n1", "n2"} {
		checkOpen("a client", c.Lab.Dial, h, clientPorts...)
		checkBlocked("a client", c.Lab.Dial, h, append(internalPorts, "2379")...)
		checkOpen("a member", c.Host("witness").Dial, h, append(clientPorts, internalPorts...)...)
		checkBlocked("a stranger", outsider, h, append(append(clientPorts, internalPorts...), "2379")...)
		// etcd's client port is only for Patroni and listens on loopback.
		if err := tryDial(t, c.Host("witness").Dial, c.Addr(h)+":2379", time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a member asks for etcd's client port of %s: %v", h, err)
		}
	}
	checkOpen("a client", c.Lab.Dial, "witness", "8432")
	checkBlocked("a client", c.Lab.Dial, "witness", "2380")
	checkOpen("a member", c.Host("n1").Dial, "witness", "8432", "2380")
	checkBlocked("a stranger", outsider, "witness", "8432", "2380")
	wg.Wait()
	for _, h := range clusterHosts {
		// Prove that the outsider has a working route: an unrelated port refuses the connection.
		if err := tryDial(t, outsider, net.JoinHostPort(c.Addr(h), "9"), time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a stranger asks %s for a port that is not pgha's: %v", h, err)
		}
	}
	c.checkTokenOpensAPI(t, outsider)
}

// checkTokenOpensAPI checks that a join token opens only the API port, and that revoking the token closes it.
func (c *threeNodeCluster) checkTokenOpensAPI(t *testing.T, outsider dialFunc) {
	out, err := c.Pgha(timeoutCtx(t, stepTimeout), "n1", "token", "create", "--json")
	if err != nil {
		t.Fatal(err)
	}
	var token struct{ ID string }
	if err := json.Unmarshal([]byte(out), &token); err != nil || token.ID == "" {
		t.Fatalf("read token %s: %v", out, err)
	}
	for _, h := range []string{"n1", "n2"} {
		err := testbed.Until(timeoutCtx(t, stepTimeout), "the API of "+h+" to open for a join", func() error {
			return tryDial(t, outsider, c.Addr(h)+":8432", 2*time.Second)
		})
		if err != nil {
			t.Error(err)
		}
		if err := tryDial(t, outsider, c.Addr(h)+":5432", 2*time.Second); !isTimeout(err) {
			t.Errorf("a join token opened %s:5432: %v", h, err)
		}
	}
	if _, err := c.Pgha(timeoutCtx(t, stepTimeout), "n1", "token", "revoke", token.ID); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2"} {
		err := testbed.Until(timeoutCtx(t, stepTimeout), "the API of "+h+" to close", func() error {
			if err := tryDial(t, outsider, c.Addr(h)+":8432", 2*time.Second); !isTimeout(err) {
				return fmt.Errorf("it is open: %w", errOrConnected(err))
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

func tryDial(t *testing.T, dial dialFunc, addr string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	conn, err := dial(ctx, "tcp", addr)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// addOutsider adds a host at outsiderAddr, with routes to and from the nodes.
func (c *threeNodeCluster) addOutsider(t *testing.T) dialFunc {
	t.Helper()
	if err := c.AddHosts(t.Context(), "stranger"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.PowerOff("stranger"); err != nil {
			t.Error(err)
		}
	})
	commands := map[string]string{"stranger": "ip address flush dev eth0 && ip address add " + outsiderAddr + "/32 dev eth0"}
	for _, h := range clusterHosts {
		commands["stranger"] += " && ip route add " + c.Addr(h) + "/32 dev eth0 src " + outsiderAddr
		commands[h] = "ip route add " + outsiderAddr + "/32 dev eth0"
	}
	for h, cmd := range commands {
		if _, err := c.Host(h).Run(t.Context(), "/bin/sh", "-c", cmd); err != nil {
			t.Fatal(err)
		}
	}
	return c.Host("stranger").Dial
}

func errOrConnected(err error) error {
	if err == nil {
		return errors.New("connected")
	}
	return err
}
