// Package freeport gives tests ports for what they start.
package freeport

import (
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
)

// The ports lie below those that the kernel gives to outgoing connections, of which one
// could come between the choice of a port and its use.
const first, last = 20000, 32000

var (
	mu   sync.Mutex
	next = first + os.Getpid()%(last-first)
	// kept are held until the process ends: one for each port, so that no other test's
	// process is given it.
	kept []net.Listener
)

// Next returns a port on which nobody listens, at any address, and which no other test is
// given.
func Next(t testing.TB) uint16 {
	t.Helper()
	mu.Lock()
	defer mu.Unlock()
	// A child forked during the probe would keep the port bound until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range last - first {
		if next++; next > last {
			next = first
		}
		mine, err := net.Listen("unix", fmt.Sprintf("@pgha-test-port-%d", next))
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", fmt.Sprintf(":%d", next))
		if err != nil {
			_ = mine.Close()
			continue
		}
		kept = append(kept, mine)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		return uint16(next)
	}
	t.Fatal("no port is free")
	return 0
}
