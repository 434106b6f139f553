package heartbeat

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// message is a question to another member, or its answer.
type message struct {
	Answer bool   `json:"answer,omitempty"`
	Number uint64 `json:"n"` // of the question; the answer repeats it

	// The question: to hold the gate of whoever asks open For so long by the record of
	// the revision Rev, or to close the record of Owner. With neither it only measures.
	Rev   int64         `json:"rev,omitempty"`
	For   time.Duration `json:"for,omitempty"`
	Owner string        `json:"owner,omitempty"`

	// The answer.
	Yes   bool          `json:"yes,omitempty"`
	Left  time.Duration `json:"left,omitempty"`
	Clock time.Duration `json:"clock,omitempty"` // of whoever answers
	// Former says that the key of the question is out of date, and good for a while yet.
	Former bool `json:"former,omitempty"`
}

const (
	macSize = 16
	maxName = 31
	// maxPacket is more than any message takes, and less than any network carries.
	maxPacket = 1000
)

var errForged = errors.New("the message is not of a member")

// KeyFor is the key of the questions of one member to another, made of the secret of
// the one that is asked.
func KeyFor(secret []byte, asker string) []byte {
	m := hmac.New(sha256.New, secret)
	m.Write([]byte("contact of " + asker))
	return m.Sum(nil)
}

// seal makes the packet of a message: the code, the length of the sender's name, the
// name, and the message.
func seal(key []byte, from string, m message) ([]byte, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode message: %w", err)
	}
	p := make([]byte, macSize, macSize+1+len(from)+len(body))
	p = append(append(append(p, byte(len(from))), from...), body...)
	copy(p, codeOf(key, p[macSize:]))
	return p, nil
}

func codeOf(key, data []byte) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(data)
	return m.Sum(nil)[:macSize]
}

// sender is the name that a packet gives, of which nothing is proved yet.
func sender(p []byte) (string, error) {
	if len(p) <= macSize || int(p[macSize]) > maxName || len(p) < macSize+1+int(p[macSize]) {
		return "", errForged
	}
	return string(p[macSize+1 : macSize+1+int(p[macSize])]), nil
}

// open reads a packet whose sender is known.
func open(key, p []byte, from string) (message, error) {
	var m message
	if len(key) == 0 || !hmac.Equal(p[:macSize], codeOf(key, p[macSize:])) {
		return m, errForged
	}
	if err := json.Unmarshal(p[macSize+1+len(from):], &m); err != nil {
		return m, fmt.Errorf("decode message: %w", err)
	}
	return m, nil
}
