// Package pki implements the cluster's CA and a node's certificate handling. It signs leaf certificates by role, stores them on
// disk, decides when to renew them, and serves them from a tls.Config that reloads the files.
//
// Invariants:
//   - Each cluster has one CA, created only by NewCA. Its subject carries the cluster's UUID, and it signs for no other cluster.
//   - Certificates of database users chain to a separate root (see ClientCA).
//   - A leaf identifies its holder in one URI SAN (see Identity). Only the public key of a CSR reaches the certificate.
//   - A role's key, leaf and CA share one file that is replaced by rename, so readers always see a matching pair.
//   - A Bundle returned by ParseBundle is consistent: the key matches the leaf, and the bundled CA signed the leaf.
//   - Serial numbers are never reused, because Patroni reloads only when the serial changes.
//   - A corrupt file never takes a working certificate out of service.
package pki
