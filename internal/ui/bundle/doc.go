// Package bundle makes the archive of pgha report: what somebody has to see who is
// to find out, without access to the hosts, what has happened to a cluster.
//
// Invariants:
//
//   - What could not be had never keeps the rest from being had; the index says what
//     is missing, and why.
//   - Each node takes the secrets that it knows out of its part before it sends it,
//     and whoever puts the archive together does so again. Files that hold keys are
//     not read at all.
//   - Every file, every part and so the archive is bounded in size; of a log that is
//     too long the end stays.
package bundle
