package testbed

import (
	"context"
	"crypto/x509"
)

// NewSingleAddressWriter starts writing through port 5432 of one address, with a timeout that outlasts an outage.
func NewSingleAddressWriter(ctx context.Context, d Dialer, pool *x509.CertPool, base int64, addr string, connPerWrite bool) *Writer {
	w := &Writer{dialer: d, pool: pool, addrs: []string{addr}, connPerWrite: connPerWrite, noFailover: true}
	w.start(ctx, base)
	return w
}
