// Package collation finds the text in PostgreSQL that was sorted by other versions of the
// C library and of ICU than the host has, knows which of them sort alike, and makes the
// indexes anew that are in an order which is no longer valid.
//
// Invariants:
//
//   - PostgreSQL compares versions, and warns until the host's is on record. What is not
//     known to be sorted as this host does it stays on record as it is.
//   - Nothing is read through an index that may be in a wrong order.
//   - What was interrupted can be repeated. An index that a cut REINDEX leaves is dropped.
package collation
