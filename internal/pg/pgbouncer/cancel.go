package pgbouncer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// cancelHeader is the length and the code of a CancelRequest in protocol 3.0, the only version that PgBouncer speaks.
	cancelHeader = "\x00\x00\x00\x10\x04\xd2\x16\x2e"
	// maxCancels limits the requests in progress: their senders are not authenticated.
	maxCancels        = 256
	cancelReadTimeout = 10 * time.Second
	acceptRetryDelay  = 100 * time.Millisecond

	maxPeerID = 16383
	maxPID    = 1 << 22 // PID_MAX_LIMIT of Linux
)

// CancelKey identifies a session in a CancelRequest: a process ID and a secret. PgBouncer fills both with random bytes.
type CancelKey [8]byte

// MayBelongTo reports whether the PgBouncer with this peer ID may have issued the key. The ID is 0 without peering.
func (k CancelKey) MayBelongTo(peerID uint16) bool {
	return peerID == 0 || peerID == binary.LittleEndian.Uint16(k[1:])
}

// MayBelongToPostgres reports whether the key begins with a possible process ID, as few of PgBouncer's keys do.
func (k CancelKey) MayBelongToPostgres() bool { return binary.BigEndian.Uint32(k[:]) <= maxPID }

// PeerID returns a node's peer_id. It depends on the name alone, because the keys of open sessions contain it.
// Two nodes with the same ID behave as without peering.
func PeerID(node string) uint16 { return uint16(crc32.ChecksumIEEE([]byte(node))%maxPeerID) + 1 }

// SendCancel sends a CancelRequest to a TCP address. It waits until the server has handled the request and closed the connection.
func SendCancel(ctx context.Context, address string, key CancelKey) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("send a cancel request: %w", err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err = conn.Write(append([]byte(cancelHeader), key[:]...)); err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	if err != nil {
		return fmt.Errorf("send a cancel request: %w", err)
	}
	return nil
}

// ServeCancels calls deliver for each CancelRequest until the listener is closed. A connection stays open until deliver returns:
// clients wait for that, so that the request cannot cancel their next statement.
func ServeCancels(l net.Listener, deliver func(CancelKey)) {
	var requests sync.WaitGroup
	defer requests.Wait()
	slots := make(chan struct{}, maxCancels)
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of file descriptors, for example
			<-time.After(acceptRetryDelay)
			continue
		}
		slots <- struct{}{}
		requests.Go(func() {
			defer func() { _ = conn.Close(); <-slots }()
			_ = conn.SetReadDeadline(time.Now().Add(cancelReadTimeout))
			if key, ok := readCancel(conn); ok {
				deliver(key)
			}
		})
	}
}

func readCancel(r io.Reader) (key CancelKey, ok bool) {
	packet := make([]byte, len(cancelHeader)+len(key))
	if _, err := io.ReadFull(r, packet); err != nil || string(packet[:len(cancelHeader)]) != cancelHeader {
		return key, false
	}
	return CancelKey(packet[len(cancelHeader):]), true
}
