package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
)

// PathBackupChannel is the endpoint that tunnels pgBackRest connections between hosts.
const PathBackupChannel = "/v1/backup-channel"

const (
	// tunnelProtocol is the value of the HTTP Upgrade header.
	tunnelProtocol = "pgha-channel"
	// upgradeTimeout bounds the HTTP upgrade, because a dead host never responds.
	upgradeTimeout = 10 * time.Second
)

// Connect opens a bidirectional tunnel with an HTTP upgrade request. The server chooses the backend.
func Connect(ctx context.Context, c *http.Client, url string, in any) (io.ReadWriteCloser, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(upgradeTimeout, func() { cancel(fmt.Errorf("no answer within %s", upgradeTimeout)) })
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		cancel(nil)
		return nil, fmt.Errorf("create request: %w", err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", tunnelProtocol)
	resp, err := c.Do(req)
	if !timer.Stop() && err == nil {
		err = errors.Join(context.Cause(ctx), resp.Body.Close())
	}
	if err != nil {
		cancel(nil)
		return nil, err // net/http names the method and the address
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return &tunnelConn{conn, cancel}, nil
	}
	defer cancel(nil)
	defer func() { _ = resp.Body.Close() }()
	var apiErr cluster.Error
	if json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(&apiErr) == nil && apiErr.Message != "" {
		return nil, withLegacyReason(&apiErr)
	}
	return nil, fmt.Errorf("%s %w %s", url, ErrAnswered, resp.Status)
}

// tunnelConn cancels its request's context when it is closed.
type tunnelConn struct {
	io.ReadWriteCloser
	cancel context.CancelCauseFunc
}

// Close implements io.Closer.
func (c *tunnelConn) Close() error {
	defer c.cancel(nil)
	return c.ReadWriteCloser.Close()
}

// Agree accepts a [Connect] request and relays between the client and backend until either side closes.
func Agree(w http.ResponseWriter, backend io.ReadWriteCloser) error {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return errors.Join(fmt.Errorf("take over the connection: %w", err), backend.Close())
	}
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n",
		tunnelProtocol); err != nil {
		return errors.Join(err, conn.Close(), backend.Close())
	}
	type bufferedConn struct {
		io.Reader
		io.WriteCloser
	}
	Join(bufferedConn{buffered, conn}, backend)
	return nil
}

// Join copies in both directions until a or b is closed, then closes both.
func Join(a, b io.ReadWriteCloser) {
	done := make(chan struct{}, 2)
	forward := func(dst io.Writer, src io.Reader) {
		_, _ = io.Copy(dst, src) // any error closes both sides
		done <- struct{}{}
	}
	go forward(a, b)
	go forward(b, a)
	<-done
	_ = a.Close()
	_ = b.Close()
	<-done
}

// ConnectBackup calls [Connect] over the dedicated socket of this host's PostgreSQL user, which permits no other request.
func ConnectBackup(ctx context.Context, socket string, in any) (io.ReadWriteCloser, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	c := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	conn, err := Connect(ctx, c, "http://pgha"+PathBackupChannel, in)
	return conn, localError(err)
}

// PassBackup opens a tunnel with [ConnectBackup] and relays src and dst through it until the remote side closes.
func PassBackup(ctx context.Context, socket string, in any, src io.Reader, dst io.Writer) error {
	conn, err := ConnectBackup(ctx, socket, in)
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(conn, src)
		_ = conn.Close() // the writer has exited or waits for this process to exit
	}()
	_, _ = io.Copy(dst, conn) // the reader of dst reports failures
	return nil
}
