package pki

import (
	"crypto/x509"
	"time"
)

// IssuedAt returns the time at which a cluster CA issued c. NotBefore is earlier, to allow for clock skew.
func IssuedAt(c *x509.Certificate) time.Time { return c.NotBefore.Add(backdate) }
