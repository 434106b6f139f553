// Package member decides who belongs to a cluster: it lets nodes in that have a token, and
// takes them out, alive or dead, for good or in favour of another.
//
// Invariants:
//
//   - A node that answers leaves by itself: it stops its PostgreSQL first, and has a member
//     that stays take it out.
//   - Nobody is taken out whom etcd's quorum, or the cluster's data, cannot do without.
//   - Each step can be repeated, by any member, after any failure.
package member
