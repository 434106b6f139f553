//go:build full

package e2e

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

	"pgha/internal/lab/testbed"
)

// strangerAddr belongs to no member, client or probe.
const strangerAddr = "192.0.2.9"

// reach: clients reach what is for clients, members everything, strangers
// nothing, but for the API while a join token is open.
func (c *trio) reach(t *testing.T) {
	forClients, inside := []string{"5432", "5433", "8404", "8405", "8432"}, []string{"5442", "8008", "2380"}
	var wg sync.WaitGroup
	defer wg.Wait()
	open := func(who string, dial trioDial, host string, ports ...string) {
		for _, p := range ports {
			wg.Go(func() {
				if err := tryDial(t, dial, net.JoinHostPort(c.Addr(host), p), time.Minute); err != nil {
					t.Errorf("%s cannot reach %s:%s: %v", who, host, p, err)
				}
			})
		}
	}
	shut := func(who string, dial trioDial, host string, ports ...string) {
		for _, p := range ports {
			wg.Go(func() {
				// Dropped, not refused: nobody is told that there is something.
				if err := tryDial(t, dial, net.JoinHostPort(c.Addr(host), p), 2*time.Second); !errors.Is(err, context.DeadlineExceeded) && !isTimeout(err) {
					t.Errorf("%s:%s is not closed to %s: %v", host, p, who, err)
				}
			})
		}
	}
	stranger := c.stranger(t)
	for _, h := range []string{"n1", "n2"} {
		open("a client", c.Lab.Dial, h, forClients...)
		shut("a client", c.Lab.Dial, h, append(inside, "2379")...)
		open("a member", c.Host("witness").Dial, h, append(forClients, inside...)...)
		shut("a stranger", stranger, h, append(append(forClients, inside...), "2379")...)
		// etcd's port for clients is for Patroni alone, and listens on loopback.
		if err := tryDial(t, c.Host("witness").Dial, c.Addr(h)+":2379", time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a member asks for etcd's client port of %s: %v", h, err)
		}
	}
	open("a client", c.Lab.Dial, "witness", "8432")
	shut("a client", c.Lab.Dial, "witness", "2380")
	open("a member", c.Host("n1").Dial, "witness", "8432", "2380")
	shut("a stranger", stranger, "witness", "8432", "2380")
	wg.Wait()
	for _, h := range trioHosts {
		// The way there and back is open to a stranger: a port that is not pgha's
		// answers, by refusing.
		if err := tryDial(t, stranger, net.JoinHostPort(c.Addr(h), "9"), time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a stranger asks %s for a port that is not pgha's: %v", h, err)
		}
	}
	c.doorForJoins(t, stranger)
}

// doorForJoins: a token opens the API, and nothing else, to the host that is
// to join; its end closes it.
func (c *trio) doorForJoins(t *testing.T, stranger trioDial) {
	out, err := c.Pgha(within(t, trioWait), "n1", "token", "create", "--json")
	if err != nil {
		t.Fatal(err)
	}
	var token struct{ ID string }
	if err := json.Unmarshal([]byte(out), &token); err != nil || token.ID == "" {
		t.Fatalf("read token %s: %v", out, err)
	}
	for _, h := range []string{"n1", "n2"} {
		err := testbed.Until(within(t, trioWait), "the API of "+h+" to open for a join", func() error {
			return tryDial(t, stranger, c.Addr(h)+":8432", 2*time.Second)
		})
		if err != nil {
			t.Error(err)
		}
		if err := tryDial(t, stranger, c.Addr(h)+":5432", 2*time.Second); !isTimeout(err) {
			t.Errorf("a join token opened %s:5432: %v", h, err)
		}
	}
	if _, err := c.Pgha(within(t, trioWait), "n1", "token", "revoke", token.ID); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2"} {
		err := testbed.Until(within(t, trioWait), "the API of "+h+" to close", func() error {
			if err := tryDial(t, stranger, c.Addr(h)+":8432", 2*time.Second); !isTimeout(err) {
				return fmt.Errorf("it is open: %w", orOpen(err))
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

func tryDial(t *testing.T, dial trioDial, addr string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	conn, err := dial(ctx, "tcp", addr)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// stranger adds a host whose packets come from strangerAddr; the nodes know
// the way back to it.
func (c *trio) stranger(t *testing.T) trioDial {
	t.Helper()
	if err := c.AddHosts(t.Context(), "stranger"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.PowerOff("stranger"); err != nil {
			t.Error(err)
		}
	})
	commands := map[string]string{"stranger": "ip address flush dev eth0 && ip address add " + strangerAddr + "/32 dev eth0"}
	for _, h := range trioHosts {
		commands["stranger"] += " && ip route add " + c.Addr(h) + "/32 dev eth0 src " + strangerAddr
		commands[h] = "ip route add " + strangerAddr + "/32 dev eth0"
	}
	for h, cmd := range commands {
		if _, err := c.Host(h).Run(t.Context(), "/bin/sh", "-c", cmd); err != nil {
			t.Fatal(err)
		}
	}
	return c.Host("stranger").Dial
}

// orOpen gives the lack of an error a name.
func orOpen(err error) error {
	if err == nil {
		return errors.New("connected")
	}
	return err
}
