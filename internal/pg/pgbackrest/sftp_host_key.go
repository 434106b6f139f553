package pgbackrest

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"pgha/internal/base/neterr"
)

const hostKeyTimeout = 10 * time.Second

// hostKeyOrder is the preference of libssh2, so that the server presents the key that it presents to pgBackRest.
var hostKeyOrder = []string{
	ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoED25519, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256,
	ssh.KeyAlgoRSA,
}

const fingerprintPrefix = "SHA256:"

var fingerprintRE = regexp.MustCompile(fingerprintPrefix + `[A-Za-z0-9+/]{43}`)

// fingerprintInHex returns the form that pgBackRest compares, or "" for an invalid fingerprint.
func fingerprintInHex(fingerprint string) string {
	hash, err := base64.RawStdEncoding.DecodeString(strings.TrimPrefix(fingerprint, fingerprintPrefix))
	if err != nil || fingerprintRE.FindString(fingerprint) != fingerprint {
		return ""
	}
	return hex.EncodeToString(hash)
}

// HostKey is the key with which an SSH server proves its identity.
type HostKey struct {
	Fingerprint string // as OpenSSH prints it
	Type        string // ecdsa, ed25519 or rsa
}

// HowToCompare says how an operator can verify the key.
func (k HostKey) HowToCompare() string {
	return "compare it on that server with: ssh-keygen -lf /etc/ssh/ssh_host_" + k.Type + "_key.pub"
}

// ReadHostKey asks an SSH server for its host key, and does not log in.
func (s Store) ReadHostKey(ctx context.Context) (key HostKey, err error) {
	ctx, cancel := context.WithTimeout(ctx, hostKeyTimeout)
	defer cancel()
	address := s.sshAddress()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return key, fmt.Errorf("the SSH server does not answer (%w): check the network and the repository's address; "+
			"if that server is lost for good, choose another with pgha backup on STORE", err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	record := func(_ string, _ net.Addr, presented ssh.PublicKey) error {
		kind, _, _ := strings.Cut(strings.TrimPrefix(presented.Type(), "ssh-"), "-")
		key = HostKey{Fingerprint: ssh.FingerprintSHA256(presented), Type: kind}
		return errors.New("the host key is all that was wanted")
	}
	_, _, _, err = ssh.NewClientConn(conn, address, &ssh.ClientConfig{
		Config: everyAlgorithm(), HostKeyAlgorithms: hostKeyOrder, HostKeyCallback: record,
	})
	switch {
	case key.Fingerprint != "":
		return key, nil
	case neterr.IsLost(err):
		return key, fmt.Errorf("%s does not answer as an SSH server. If the address and port are right, %s", address, msgSSHRefusesConnections)
	}
	return key, fmt.Errorf("%s does not answer as an SSH server (%w): check the repository's address and port", address, err)
}

// everyAlgorithm refuses no server that pgBackRest could use. Weak algorithms do no harm here, because nothing is sent.
func everyAlgorithm() ssh.Config {
	strong, weak := ssh.SupportedAlgorithms(), ssh.InsecureAlgorithms()
	return ssh.Config{
		KeyExchanges: slices.Concat(strong.KeyExchanges, weak.KeyExchanges),
		Ciphers:      slices.Concat(strong.Ciphers, weak.Ciphers),
		MACs:         slices.Concat(strong.MACs, weak.MACs),
	}
}

// DecideHostKey returns an error unless the key that a server has presented may be trusted. known is the fingerprint that the server
// has had so far, or "". confirmed is the operator's text, which may list the fingerprints of all of the server's keys.
func (s Store) DecideHostKey(presented HostKey, known, confirmed string) error {
	accept := fmt.Sprintf("%s\nIf it is right, repeat the command with: --host-key %s", presented.HowToCompare(), presented.Fingerprint)
	listed := fingerprintRE.FindAllString(confirmed, -1)
	switch {
	case slices.Contains(listed, presented.Fingerprint), confirmed == "" && known == presented.Fingerprint:
		return nil
	case confirmed != "" && len(listed) == 0:
		return errors.New("--host-key takes a fingerprint as ssh-keygen -l prints it: " + fingerprintPrefix + " and 43 characters")
	case confirmed != "":
		return fmt.Errorf("%s presents the %s host key %s, which --host-key does not name. A server has one key of each type, and "+
			"pgBackRest uses this one; %s", s.Endpoint, presented.Type, presented.Fingerprint, accept)
	case known != "":
		return fmt.Errorf("the host key of %s has changed from %s to %s. The server was installed again, or another host pretends to be "+
			"it; %s", s.Endpoint, known, presented.Fingerprint, accept)
	}
	return fmt.Errorf("the host key of %s is not confirmed yet. It is %s; %s", s.Endpoint, presented.Fingerprint, accept)
}

// CheckNoHostKey refuses --host-key for a repository that is not on an SSH server.
func CheckNoHostKey(confirmed string) error {
	if confirmed != "" {
		return errors.New("--host-key works only with an SSH server: name one as " + sftpForm + ", or omit --host-key")
	}
	return nil
}
