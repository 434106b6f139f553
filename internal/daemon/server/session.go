package server

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
)

// sessionClaims is the payload of a session token.
type sessionClaims struct {
	Name     string `json:"n"`
	Ends     int64  `json:"e"`           // expiry in Unix seconds
	Begins   int64  `json:"b,omitempty"` // in Unix seconds
	Operator bool   `json:"o,omitempty"`
}

// isValid also rejects a session from a fast clock, which would outlast its lifetime.
func (c sessionClaims) isValid(now time.Time) bool {
	return now.Unix() < c.Ends && c.Begins <= now.Add(clocks.Tolerance).Unix()
}

var errInvalidSession = &Refusal{Code: cluster.CodeUnauthenticated, Message: "the session has expired: log in again"}

// SignSession returns a session token for c that is valid for ttl. A data node's token works on all data nodes; a witness's works
// only there, until it restarts. A password change invalidates it.
func (s *Server) SignSession(c api.Caller, ttl time.Duration) (string, error) {
	now := s.n.Now()
	data, err := json.Marshal(sessionClaims{Name: c.Name, Begins: now.Unix(), Ends: now.Add(ttl).Unix(), Operator: c.Operator})
	if err != nil {
		return "", fmt.Errorf("encode session: %w", err)
	}
	mac, err := s.sessionMAC(data)
	if err != nil {
		return "", err
	}
	return base64.RawURLEncoding.EncodeToString(append(mac, data...)), nil
}

// VerifySession returns the caller of a token from SignSession. The error is a [*Refusal] with CodeUnauthenticated.
func (s *Server) VerifySession(token string) (api.Caller, error) {
	raw, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(raw) < sha256.Size {
		return api.Caller{}, errInvalidSession
	}
	mac, err := s.sessionMAC(raw[sha256.Size:])
	if err != nil {
		return api.Caller{}, err
	}
	var claims sessionClaims
	if !hmac.Equal(mac, raw[:sha256.Size]) || json.Unmarshal(raw[sha256.Size:], &claims) != nil || !claims.isValid(s.n.Now()) {
		return api.Caller{}, errInvalidSession
	}
	return api.Caller{Name: claims.Name, Admin: true, Operator: claims.Operator}, nil
}

// sessionMAC returns an HMAC of data and the admin password's hash.
func (s *Server) sessionMAC(data []byte) ([]byte, error) {
	key := s.auth.key[:]
	if s.n.EncryptionKey != nil {
		var err error
		if key, err = s.n.EncryptionKey.SessionKey(s.n.State.ClusterID); err != nil {
			return nil, err
		}
	}
	hash := s.n.World().Credentials[cluster.CredentialAdmin].Hash
	mac := hmac.New(sha256.New, key)
	_, _ = fmt.Fprintf(mac, "session %d %s", len(hash), hash) // hash writes never fail
	mac.Write(data)
	return mac.Sum(nil), nil
}
