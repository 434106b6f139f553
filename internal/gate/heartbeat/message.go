package heartbeat

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// message is a request to another member, or its reply.
type message struct {
	IsReply bool   `json:"answer,omitempty"`
	ID      uint64 `json:"n"` // a reply repeats the request's ID

	// Request fields. A request asks for a heartbeat lease of TTL at revision Rev or, with Owner set, for the revocation of
	// Owner's lease. An empty request is a ping.
	Rev   int64         `json:"rev,omitempty"`
	TTL   time.Duration `json:"for,omitempty"`
	Owner string        `json:"owner,omitempty"`

	// Reply fields.
	OK    bool          `json:"yes,omitempty"`   // the lease was granted, or revoked
	Left  time.Duration `json:"left,omitempty"`  // after a revocation: until the responder's earlier grants expire
	Clock time.Duration `json:"clock,omitempty"` // the responder's monotonic clock
	// StaleKey is set if the request's key is outdated but still in its grace period.
	StaleKey bool `json:"former,omitempty"`
}

const (
	macSize    = 16
	maxNameLen = 31
	// maxPacketSize exceeds any message and is below any network's MTU.
	maxPacketSize = 1000
)

var errUnauthenticated = errors.New("the message is not from a member")

// DeriveKey derives the key for a requester's messages from the recipient's secret.
func DeriveKey(secret []byte, requester string) []byte {
	m := hmac.New(sha256.New, secret)
	m.Write([]byte("contact of " + requester))
	return m.Sum(nil)
}

// signPacket encodes a packet: the HMAC, the length of the sender's name, the name, and the message.
func signPacket(key []byte, from string, m message) ([]byte, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode message: %w", err)
	}
	p := make([]byte, macSize, macSize+1+len(from)+len(body))
	p = append(append(append(p, byte(len(from))), from...), body...)
	copy(p, computeMAC(key, p[macSize:]))
	return p, nil
}

func computeMAC(key, data []byte) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(data)
	return m.Sum(nil)[:macSize]
}

// parseSender returns the unauthenticated sender name of a packet.
func parseSender(p []byte) (string, error) {
	if len(p) <= macSize || int(p[macSize]) > maxNameLen || len(p) < macSize+1+int(p[macSize]) {
		return "", errUnauthenticated
	}
	return string(p[macSize+1 : macSize+1+int(p[macSize])]), nil
}

// verifyPacket checks the HMAC of a packet from a known sender and decodes the message.
func verifyPacket(key, p []byte, from string) (message, error) {
	var m message
	if len(key) == 0 || !hmac.Equal(p[:macSize], computeMAC(key, p[macSize:])) {
		return m, errUnauthenticated
	}
	if err := json.Unmarshal(p[macSize+1+len(from):], &m); err != nil {
		return m, fmt.Errorf("decode message: %w", err)
	}
	return m, nil
}
