// Package selffence says whether this node may serve: whether it is still a member, whether the
// cluster was begun anew without it, and whether its disk was put back to an older state. The
// nodes tell each other, also those that are members no more, and who must not serve stops.
//
// Invariants:
//
//   - Who must not serve stays out of service, also after a restart, until it is reset or
//     begins the cluster anew itself.
//   - The gate is shut first. Whether that can be noted, and what else is to stop, comes after.
//   - A node that nobody answers goes on: alone it has no quorum, and can do no harm.
//   - A mark is on disk before anybody hears of it. So who has seen more than this node knows
//     of itself has met a newer disk.
package selffence
