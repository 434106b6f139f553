package server

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// session is what a session's token says.
type session struct {
	Name     string `json:"n"`
	Ends     int64  `json:"e"` // Unix seconds
	Operator bool   `json:"o,omitempty"`
}

var errSession = &Refusal{Code: cluster.CodeUnauthenticated, Message: "the session has ended: log in again"}

// SignSession returns a token that stands for the caller for so long. All data nodes
// know it, and a witness its own alone, until it restarts. A new password ends it.
func (s *Server) SignSession(c api.Caller, lasts time.Duration) (string, error) {
	data, err := json.Marshal(session{Name: c.Name, Ends: time.Now().Add(lasts).Unix(), Operator: c.Operator})
	if err != nil {
		return "", fmt.Errorf("encode session: %w", err)
	}
	mac, err := s.signature(data)
	if err != nil {
		return "", err
	}
	return base64.RawURLEncoding.EncodeToString(append(mac, data...)), nil
}

// OpenSession returns whom a token of SignSession stands for. The error is a
// [*Refusal] with CodeUnauthenticated.
func (s *Server) OpenSession(token string) (api.Caller, error) {
	raw, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(raw) < sha256.Size {
		return api.Caller{}, errSession
	}
	mac, err := s.signature(raw[sha256.Size:])
	if err != nil {
		return api.Caller{}, err
	}
	var said session
	if !hmac.Equal(mac, raw[:sha256.Size]) || json.Unmarshal(raw[sha256.Size:], &said) != nil || time.Now().Unix() >= said.Ends {
		return api.Caller{}, errSession
	}
	return api.Caller{Name: said.Name, Admin: true, Operator: said.Operator}, nil
}

// signature is over the password's hash too.
func (s *Server) signature(data []byte) ([]byte, error) {
	key := s.doors.key[:]
	if s.n.EncryptionKey != nil {
		var err error
		if key, err = s.n.EncryptionKey.SessionKey(s.n.State.ClusterID); err != nil {
			return nil, err
		}
	}
	hash := s.n.World().Credentials[cluster.CredentialAdmin].Hash
	mac := hmac.New(sha256.New, key)
	_, _ = fmt.Fprintf(mac, "session %d %s", len(hash), hash) // a hash takes everything
	mac.Write(data)
	return mac.Sum(nil), nil
}
