package cluster

import (
	"bytes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"golang.org/x/crypto/chacha20poly1305"

	"pgha/internal/base/fsx"
)

// User names for the passwords in [Secrets].
const (
	PatroniRESTUser = "patroni"
	StatsPageUser   = "pgha"
)

// Secrets are the passwords that the data nodes share. A witness never gets
// them.
type Secrets struct {
	PatroniREST string `json:"patroni_rest"` // password of PatroniRESTUser
	StatsPage   string `json:"stats_page"`   // password of StatsPageUser

	// Former holds earlier values of PatroniREST, newest first, until every node has applied the current value. Patroni accepts a
	// single password, so callers try the current password and then these.
	Former [maxFormerPasswords]string `json:"former,omitzero"`
	// Generation grows with each rotation.
	Generation int64 `json:"generation,omitempty"`
}

// maxFormerPasswords is how many rotations may begin before every node has applied the first.
const maxFormerPasswords = 3

// plainSecrets is Secrets with ordinary JSON encoding, for encryption and the join response.
type plainSecrets Secrets

// NewSecrets generates every secret: 43 characters of a-z, A-Z and 0-9, which
// is 256 bits.
func NewSecrets() (Secrets, error) {
	var s Secrets
	for _, p := range []*string{&s.PatroniREST, &s.StatsPage} {
		v, err := randomBase62(43)
		if err != nil {
			return Secrets{}, fmt.Errorf("generate secrets: %w", err)
		}
		*p = v
	}
	return s, nil
}

func randomBase62(n int) (string, error) {
	const alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	out := make([]byte, 0, n)
	var buf [64]byte
	for len(out) < n {
		if _, err := rand.Read(buf[:]); err != nil {
			return "", err
		}
		for _, b := range buf {
			// 248 is the largest multiple of 62: above it characters would
			// not be equally likely.
			if b < 248 && len(out) < n {
				out = append(out, alphabet[b%62])
			}
		}
	}
	return string(out), nil
}

// SealingKey encrypts the secrets and the CA key. It exists only in a file on data nodes, never in etcd.
type SealingKey [chacha20poly1305.KeySize]byte

// NewSealingKey generates a key.
func NewSealingKey() (SealingKey, error) {
	var k SealingKey
	if _, err := rand.Read(k[:]); err != nil {
		return SealingKey{}, fmt.Errorf("generate sealing key: %w", err)
	}
	return k, nil
}

// SealingKeyFrom converts [JoinResponse].ClusterKey to a key.
func SealingKeyFrom(b []byte) (SealingKey, error) {
	if len(b) != len(SealingKey{}) {
		return SealingKey{}, fmt.Errorf("sealing key has %d bytes, not %d", len(b), len(SealingKey{}))
	}
	return SealingKey(b), nil
}

// Save writes the key to path, mode 0600.
func (k SealingKey) Save(path string) error {
	data := base64.StdEncoding.AppendEncode(nil, k[:])
	if err := fsx.WriteFile(path, append(data, '\n'), 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return fmt.Errorf("save sealing key: %w", err)
	}
	return nil
}

// LoadSealingKey reads a key that [SealingKey.Save] wrote. It refuses a file
// that others may read. A missing file satisfies errors.Is(err, fs.ErrNotExist).
func LoadSealingKey(path string) (SealingKey, error) {
	st, err := os.Stat(path)
	if err != nil {
		return SealingKey{}, fmt.Errorf("load sealing key: %w", err)
	}
	if st.Mode().Perm()&0o077 != 0 {
		return SealingKey{}, fmt.Errorf("load sealing key: %s is accessible to other users (mode %04o): run chmod 600 on it",
			path, st.Mode().Perm())
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return SealingKey{}, fmt.Errorf("load sealing key: %w", err)
	}
	raw, err := base64.StdEncoding.DecodeString(string(bytes.TrimSpace(data)))
	if err != nil {
		// The decoder's error reveals no secret, but is not helpful either.
		return SealingKey{}, fmt.Errorf("load sealing key: %s is damaged", path)
	}
	k, err := SealingKeyFrom(raw)
	if err != nil {
		return SealingKey{}, fmt.Errorf("load sealing key: %s is damaged: %w", path, err)
	}
	return k, nil
}

// ciphertextVersion is the first byte of an encrypted value.
const ciphertextVersion = 1

// ErrDecrypt means that the key, cluster ID or name is wrong, or that the ciphertext was altered.
var ErrDecrypt = errors.New("cannot decrypt the value: the key is wrong, or the value was moved or altered")

// Encrypt encrypts plain with XChaCha20-Poly1305 and a random nonce. Decryption requires the same clusterID and name.
func Encrypt(k SealingKey, clusterID, name string, plain []byte) ([]byte, error) {
	aead, err := k.aead()
	if err != nil {
		return nil, fmt.Errorf("encrypt %s: %w", name, err)
	}
	out := make([]byte, 1+aead.NonceSize(), 1+aead.NonceSize()+len(plain)+aead.Overhead())
	out[0] = ciphertextVersion
	if _, err := rand.Read(out[1:]); err != nil {
		return nil, fmt.Errorf("encrypt %s: %w", name, err)
	}
	return aead.Seal(out, out[1:], plain, associatedData(clusterID, name)), nil
}

// Decrypt reverses [Encrypt]. It returns [ErrDecrypt] if authentication fails.
func Decrypt(k SealingKey, clusterID, name string, encrypted []byte) ([]byte, error) {
	aead, err := k.aead()
	if err != nil {
		return nil, fmt.Errorf("decrypt %s: %w", name, err)
	}
	headerLen := 1 + aead.NonceSize()
	if len(encrypted) < headerLen || encrypted[0] != ciphertextVersion {
		return nil, fmt.Errorf("decrypt %s: %w", name, ErrDecrypt)
	}
	plain, err := aead.Open(nil, encrypted[1:headerLen], encrypted[headerLen:], associatedData(clusterID, name))
	if err != nil {
		return nil, fmt.Errorf("decrypt %s: %w", name, ErrDecrypt)
	}
	return plain, nil
}

func (k SealingKey) aead() (cipher.AEAD, error) { return chacha20poly1305.NewX(k[:]) }

func associatedData(clusterID, name string) []byte {
	return []byte("pgha\x00" + clusterID + "\x00" + name)
}

// EncryptSecrets encrypts s for [Store.Create].
func EncryptSecrets(k SealingKey, clusterID string, s Secrets) ([]byte, error) {
	data, err := json.Marshal(plainSecrets(s))
	if err != nil {
		return nil, fmt.Errorf("encode secrets: %w", err)
	}
	return Encrypt(k, clusterID, keySecrets, data)
}

// DecryptSecrets reverses [EncryptSecrets].
func DecryptSecrets(k SealingKey, clusterID string, encrypted []byte) (Secrets, error) {
	data, err := Decrypt(k, clusterID, keySecrets, encrypted)
	if err != nil {
		return Secrets{}, err
	}
	var s Secrets
	if err := json.Unmarshal(data, &s); err != nil {
		return Secrets{}, errors.New("decode secrets: the decrypted value is not the expected JSON")
	}
	return s, nil
}

// EncryptCAKey encrypts the CA's private key for [Store.Create] and for storage on disk.
func EncryptCAKey(k SealingKey, clusterID string, keyPEM []byte) ([]byte, error) {
	return Encrypt(k, clusterID, keyCAKey, keyPEM)
}

// DecryptCAKey reverses [EncryptCAKey].
func DecryptCAKey(k SealingKey, clusterID string, encrypted []byte) ([]byte, error) {
	return Decrypt(k, clusterID, keyCAKey, encrypted)
}
