package cluster

import (
	"context"
	"encoding/json"
	"fmt"
)

const keyServerCert = "server-certificate"

// ServerCert is the external CA's certificate that the data nodes present to clients. It is stored encrypted.
type ServerCert struct {
	Chain []byte   `json:"chain,omitempty"` // PEM; empty if the nodes present pgha's certificates
	Key   []byte   `json:"key,omitempty"`
	Hosts []string `json:"hosts,omitempty"` // for connection strings
	// Other is the next or the previous chain, which the nodes also accept during a change.
	Other    []byte `json:"other,omitempty"`
	Revision int64  `json:"-"` // 0 if no certificate was ever installed
}

// checkJoin refuses a data node of another version, which may not know the certificate and could then not replicate.
func (c ServerCert) checkJoin(req JoinRequest, version string) error {
	if c.Chain == nil || req.Role != RoleData || req.Version == version {
		return nil
	}
	return newError(CodeVersion, "the cluster has its own server certificate, which pgha %s on %s may not support: install pgha %s there",
		req.Version, req.Name, version)
}

// ServerCert reads the server certificate.
func (r *Reader) ServerCert(ctx context.Context, key SealingKey) (ServerCert, error) {
	var encrypted []byte
	rev, ok, err := r.get(ctx, r.key(keyServerCert), &encrypted)
	if err != nil || !ok {
		return ServerCert{}, err
	}
	c := ServerCert{Revision: rev}
	data, err := Decrypt(key, r.id, keyServerCert, encrypted)
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	return c, err
}

// PutServerCert replaces the server certificate if the stored one is still at revision rev.
func (s *Store) PutServerCert(ctx context.Context, key SealingKey, c ServerCert, rev int64) error {
	data, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("encode the server certificate: %w", err)
	}
	encrypted, err := Encrypt(key, s.id, keyServerCert, data)
	if err != nil {
		return err
	}
	return s.put(ctx, s.key(keyServerCert), encrypted, rev)
}
