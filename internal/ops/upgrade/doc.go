// Package upgrade has a cluster run another pgha, one node after the other, while PostgreSQL,
// Patroni and HAProxy go on. The new program runs in the process of the old one, and is
// installed once it has proved itself: until then the one before can take its place again.
//
// Invariants:
//
//   - At no moment is there no installed program, and what is installed has run here.
//   - A version on trial that is not healthy in time, that ends or that hangs gives way to
//     the installed one, without anybody's help.
//   - The next node is touched only when the cluster is whole again, and the primary last.
//   - One program at a time comes to a node or begins there.
package upgrade
