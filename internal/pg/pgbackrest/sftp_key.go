package pgbackrest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/ssh"
)

// SSHKeySeedBytes is the length of the argument of [NewSSHKey].
const SSHKeySeedBytes = 32

// NewSSHKey returns the text of the private key that a secret seed determines. It is an ECDSA key, because every libssh2 reads those
// from PEM, and OpenSSH's own format would differ at each call.
func NewSSHKey(seed []byte) (string, error) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), seed)
	if err != nil {
		return "", fmt.Errorf("create the SSH key: %w", err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return "", fmt.Errorf("encode the SSH key: %w", err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})), nil
}

// ParseSSHKey extracts an operator's private key from the text of a file. Errors never contain the text.
func ParseSSHKey(text string) (string, error) {
	const create = "create one with ssh-keygen -t ecdsa -N '' -f FILE, or leave out --key-file"
	block, _ := pem.Decode([]byte(text))
	if block == nil || len(block.Bytes) > maxKeyBytes {
		return "", fmt.Errorf("the file has no private SSH key of at most %d KB: %s", maxKeyBytes>>10, create)
	}
	key := pem.EncodeToMemory(block)
	if _, err := ssh.ParsePrivateKey(key); err != nil {
		return "", errors.New("the private SSH key has a passphrase, or is damaged: " + create)
	}
	return string(key), nil
}

// AuthorizedKeysLine returns the line that admits an SSH key to SFTP, and to no shell or tunnel. It returns "" for another kind of key.
func (k Key) AuthorizedKeysLine() string {
	signer, err := ssh.ParsePrivateKey([]byte(k.Secret))
	if err != nil {
		return ""
	}
	public := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
	return `restrict,command="internal-sftp" ` + public + " pgha"
}

// HowToAuthorize tells the operator how an SSH server admits the key.
func (k Key) HowToAuthorize() string {
	return "The file ~/.ssh/authorized_keys of the user on the SSH server must have this line:\n" + k.AuthorizedKeysLine()
}
