// Package haproxy renders HAProxy's configuration and controls a running HAProxy through its runtime API socket and its master socket.
//
// Invariants:
//
//   - TLS of database sessions is passed through; HAProxy sees no data.
//   - A server is up only while its Patroni reports the expected role, over TLS with a certificate in the server's own name.
//   - Sessions to a replica that goes down are closed immediately.
//   - A new read-write session is rejected while two servers claim to be primary, and waits while there is no primary.
package haproxy
