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

// PathBackupChannel connects a pgBackRest with the one on another host.
const PathBackupChannel = "/v1/backup-channel"

const (
	// channelProtocol names what follows an answer that is none.
	channelProtocol = "pgha-channel"
	// connectWithin is how long the other end may take to agree. A host that is gone
	// answers nothing.
	connectWithin = 10 * time.Second
)

// Connect asks for a connection instead of an answer. What is written to it gets to whatever
// the other end has connected it with, and back.
func Connect(ctx context.Context, c *http.Client, url string, in any) (io.ReadWriteCloser, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(connectWithin, func() { cancel(fmt.Errorf("no answer within %s", connectWithin)) })
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		cancel(nil)
		return nil, fmt.Errorf("make request: %w", err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", channelProtocol)
	resp, err := c.Do(req)
	if !late.Stop() && err == nil {
		err = errors.Join(context.Cause(ctx), resp.Body.Close())
	}
	if err != nil {
		cancel(nil)
		return nil, err // net/http names the method and the address
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return &channel{conn, cancel}, nil
	}
	defer cancel(nil)
	defer func() { _ = resp.Body.Close() }()
	var refusal cluster.Error
	if json.NewDecoder(io.LimitReader(resp.Body, peerBody)).Decode(&refusal) == nil && refusal.Message != "" {
		return nil, &refusal
	}
	return nil, fmt.Errorf("%s %w %s", url, ErrAnswered, resp.Status)
}

// channel ends what belongs to a connection with it.
type channel struct {
	io.ReadWriteCloser
	end context.CancelCauseFunc
}

// Close implements io.Closer.
func (c *channel) Close() error {
	defer c.end(nil)
	return c.ReadWriteCloser.Close()
}

// Agree answers who has called [Connect], and joins him with other until one of them ends.
func Agree(w http.ResponseWriter, other io.ReadWriteCloser) error {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return errors.Join(fmt.Errorf("take over the connection: %w", err), other.Close())
	}
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", channelProtocol); err != nil {
		return errors.Join(err, conn.Close(), other.Close())
	}
	type caller struct {
		io.Reader
		io.WriteCloser
	}
	Join(caller{buffered, conn}, other)
	return nil
}

// Join copies both ways between a and b until one of them ends, and closes both.
func Join(a, b io.ReadWriteCloser) {
	ended := make(chan struct{}, 2)
	pass := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) // whoever is left hears of an end, however it came
		ended <- struct{}{}
	}
	go pass(a, b)
	go pass(b, a)
	<-ended
	_ = a.Close()
	_ = b.Close()
	<-ended
}

// ConnectBackup is Connect for PostgreSQL's user on this host, who may ask for nothing else,
// through the socket that is his.
func ConnectBackup(ctx context.Context, socket string, in any) (io.ReadWriteCloser, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	c := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	conn, err := Connect(ctx, c, "http://pgha"+PathBackupChannel, in)
	return conn, localError(err)
}

// PassBackup is ConnectBackup for what is written to this process, until the other end has
// nothing more to say.
func PassBackup(ctx context.Context, socket string, in any, from io.Reader, to io.Writer) error {
	conn, err := ConnectBackup(ctx, socket, in)
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(conn, from)
		_ = conn.Close() // who writes has ended, or waits for this to end
	}()
	_, _ = io.Copy(to, conn) // who reads tells what is wrong
	return nil
}
