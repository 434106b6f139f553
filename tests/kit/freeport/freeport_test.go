package freeport

import (
	"fmt"
	"net"
	"testing"
)

func TestNext(t *testing.T) {
	seen := map[uint16]bool{}
	for range 100 {
		port := Next(t)
		if seen[port] || port < minPort || port > maxPort {
			t.Fatalf("port %d", port)
		}
		seen[port] = true
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.2:%d", port))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
	}
}
