// Package databases looks after what is inside this node's PostgreSQL: the roles and
// replication slots that the cluster rests on, what ALTER SYSTEM and roles have set, and
// what the databases need of this host. It also finds out why PostgreSQL does not start.
//
// Invariants:
//
//   - What would break failover, replication or logins is put right, with an event that
//     names it. Everything else that is wrong is told, with what to do.
//   - Only the gate's owner changes what all nodes share.
//   - What it writes waits for no standby.
package databases
