// Package patroni contains all code that depends on Patroni's version: its configuration, its REST API, its keys in etcd, and the
// repair of an interrupted bootstrap. It also inspects a PostgreSQL data directory before the server runs.
//
// Invariants:
//
//   - PostgreSQL accepts no TCP connection without TLS, and no superuser, replication or rewind login by password.
//   - Patroni connects only to the local etcd, and to its own PostgreSQL only through the unix socket.
//   - Role names are normalised: callers see no difference between Patroni 3's "master" and Patroni 4's "primary".
//   - Bootstrap repair never deletes a data directory; it only moves it aside.
package patroni
