// Package restore goes back in time. Mostly it does so without touching the present: on a
// data node it makes a scratch server from a backup, beside the living one. And it puts
// the whole cluster back, for everybody, as a journey of several phases.
//
// Every kind of restore gets its backups and timeline from [selector], and runs through [recovery].
//
// Invariants:
//
//   - A scratch server archives nothing, answers on a unix socket alone, and starts nothing
//     that acts on others: no subscription, no scheduled job.
//   - It has no way to the living one's table spaces, wherever the WAL leads it.
//   - A journey stands in etcd before anything stops for it. Each phase can be done again,
//     and whoever is cut off goes on with the same command, or back.
//   - While the data of a cluster is another, no PostgreSQL serves. The replicas stop before
//     the primary, and start after it: there are never two that take writes.
//   - The former data is moved aside, and never removed here. What is removed is below a
//     directory that only ever holds copies from the store.
//   - Each history is in the store from its first moment, and where one was left for another
//     is remembered: a later restore follows the one that was in force.
//   - It is made where there is room for it and 15 % more, and leaves the processor and the
//     disk to the living one.
//   - It ends with the daemon. What a daemon that died has left is found and ended by the
//     next one, a copy that was on its way included, and its data is removed.
package restore
