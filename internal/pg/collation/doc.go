// Package collation finds data that was sorted by a different glibc or ICU version than the host has, knows which versions sort
// identically, and rebuilds the indexes whose sort order is no longer valid.
//
// Invariants:
//
//   - PostgreSQL warns until the recorded collation version matches the host's. A version is refreshed only if the data is known
//     to be in the host's sort order.
//   - No query reads through an index that may be misordered.
//   - An interrupted run can be repeated. Indexes left by an interrupted REINDEX are dropped.
package collation
