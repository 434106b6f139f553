//go:build integration || full

package haproxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/tests/kit/freeport"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// TestCancelAndDirectRoutes checks the two routes that avoid the pooler.
func TestCancelAndDirectRoutes(t *testing.T) {
	t.Parallel()
	p, _, _, _ := startProxyWithPair(t)
	p.conf.Pooler, p.conf.Pooled, p.conf.Direct = freeport.Next(t), true, freeport.Next(t)
	p.conf.CancelSocket = filepath.Join(filepath.Dir(p.conf.SocketPath), "cancel")
	startEchoServer(t, fmt.Sprintf("127.0.0.2:%d", p.conf.Pooler), "pooler")
	relay, err := net.Listen("unix", p.conf.CancelSocket)
	must.Succeed(t, err)
	defer relay.Close()
	must.Succeed(t, os.Chmod(p.conf.CancelSocket, 0o666))
	go func() {
		if conn, err := relay.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.WriteString(conn, "relay\n")
			_, _ = io.Copy(io.Discard, conn)
		}
	}()
	p.reload(t)
	p.waitStatus(t, map[string]bool{"be_pool/pgbouncer": true, "be_primary/n1": true})

	// The previous worker may still accept a connection, hence the wait.
	expect := func(port uint16, packet, want string) {
		t.Helper()
		wait.ForSuccess(t, "a connection to "+want, func(context.Context) error {
			conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			must.Succeed(t, err)
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(time.Minute))
			_, err = io.WriteString(conn, packet)
			must.Succeed(t, err)
			got, err := bufio.NewReader(conn).ReadString('\n')
			if err == nil && got != want+"\n" {
				err = fmt.Errorf("%x went to %s", packet, got)
			}
			return err
		})
	}
	const sslRequest, cancelRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f", "\x00\x00\x00\x10\x04\xd2\x16\x2e12345678"
	expect(p.conf.Ports.ReadWrite, sslRequest, "pooler")
	expect(p.conf.Ports.ReadWrite, cancelRequest, "relay")
	expect(p.conf.Direct, sslRequest, "n1")
	expect(p.conf.Direct, cancelRequest, "n1")
	must.Succeed(t, relay.Close())
	expect(p.conf.Ports.ReadWrite, cancelRequest, "pooler")
}
