// Package freeport allocates TCP ports for test servers.
package freeport

import (
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
)

// The range lies below the ephemeral ports, so an outgoing connection cannot take a port between its allocation and its use.
const minPort, maxPort = 20000, 32000

var (
	mu   sync.Mutex
	next = minPort + os.Getpid()%(maxPort-minPort)
	// reservations holds an abstract socket per port until exit, so that no other test process gets the port.
	reservations []net.Listener
)

// Next returns a port that is free on all addresses and reserved against other tests.
func Next(t testing.TB) uint16 {
	t.Helper()
	mu.Lock()
	defer mu.Unlock()
	// A child forked during the probe would keep the port bound until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range maxPort - minPort {
		if next++; next > maxPort {
			next = minPort
		}
		reservation, err := net.Listen("unix", fmt.Sprintf("@pgha-test-port-%d", next))
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", fmt.Sprintf(":%d", next))
		if err != nil {
			_ = reservation.Close()
			continue
		}
		reservations = append(reservations, reservation)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		return uint16(next)
	}
	t.Fatal("no port is free")
	return 0
}
