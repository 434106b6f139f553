// Package databases monitors and maintains the contents of the local PostgreSQL: the roles and replication slots that the cluster
// depends on, settings made by ALTER SYSTEM or per role, and the databases' dependencies on this host. It also diagnoses failed
// starts.
//
// Invariants:
//
//   - A change that would break failover, replication or logins is repaired and recorded as an event. Any other fault is reported
//     with a remedy.
//   - Only the gate owner changes state that all nodes share.
//   - The package's writes never wait for a standby.
package databases
