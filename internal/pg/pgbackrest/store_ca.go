package pgbackrest

import (
	"encoding/pem"
	"strings"

	"pgha/internal/base/textfile"
)

// MaxStoredCABytes is room for about ten certificates. They become part of the recovery key. A larger file is a bundle of public CAs,
// which each host has and updates by itself.
const MaxStoredCABytes = 16 << 10

// ReadCA returns the certificates of ca=FILE for the cluster's settings. It returns "" if this host lacks the file, or if that is
// too large.
func (s Store) ReadCA() string {
	if certificates := s.readCertificates(); len(certificates) <= MaxStoredCABytes {
		return certificates
	}
	return ""
}

// TrustedCA returns the stored certificates, and those that this host has in ca=FILE. The file counts too, so that an operator can
// still renew the CA there, also for a recovery key that has the former one. It returns "" if none are stored.
func (s Store) TrustedCA(stored string) string {
	if stored == "" || s.CA == "" {
		return ""
	}
	if onHost := s.readCertificates(); onHost != stored {
		return stored + onHost
	}
	return stored
}

// readCertificates omits all other contents of the file, such as a private key.
func (s Store) readCertificates() string {
	if s.CA == "" {
		return ""
	}
	text, _ := textfile.Read(s.CA) // without any certificate, pgBackRest reports the file
	var certificates strings.Builder
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			certificates.Write(pem.EncodeToMemory(block))
		}
	}
	return certificates.String()
}
